// A token bucket. The caller supplies the time and does the waiting.

/** Tolerance for floating-point error in fractional tokens. */
const TOKEN_EPSILON = 1e-9;

export interface TokenRate {
  readonly perSecond: number;
  /** Bucket capacity, at least 1. */
  readonly burst: number;
}

export class TokenBucket {
  readonly #rate: TokenRate;
  #tokens: number;
  #lastRefillMs: number;

  /** It begins full. */
  constructor(rate: TokenRate, nowMs: number) {
    this.#rate = rate;
    this.#tokens = rate.burst;
    this.#lastRefillMs = nowMs;
  }

  /** Returns the number of whole tokens. */
  availableTokens(nowMs: number): number {
    this.#refill(nowMs);
    return Math.floor(this.#tokens + TOKEN_EPSILON);
  }

  isFull(nowMs: number): boolean {
    this.#refill(nowMs);
    return this.#tokens >= this.#rate.burst - TOKEN_EPSILON;
  }

  /** Removes a token. The balance never goes below 0. */
  take(nowMs: number): void {
    this.#refill(nowMs);
    this.#tokens = Math.max(0, this.#tokens - 1);
  }

  /** Milliseconds until the next token beyond the `reserved` ones, at least 1. Infinity if the bucket cannot hold it. */
  msUntilNextToken(nowMs: number, reserved = 0): number {
    if (reserved + 1 > this.#rate.burst) return Infinity;
    this.#refill(nowMs);
    return Math.max(1, Math.ceil(((reserved + 1 - this.#tokens) / this.#rate.perSecond) * 1_000 - TOKEN_EPSILON));
  }

  #refill(nowMs: number): void {
    const came = ((nowMs - this.#lastRefillMs) / 1_000) * this.#rate.perSecond;
    this.#tokens = Math.min(this.#rate.burst, this.#tokens + came);
    this.#lastRefillMs = nowMs;
  }
}
