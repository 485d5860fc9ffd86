// The OAuth2 client credentials flow. A token is fetched on first use and renewed before it expires. All connections
// share one request. Errors never contain the client secret.
import { TransportError, toError } from '../../../core/base/errors.js';
import { formatCauseChain, errorMessage } from '../../../core/outcome/failure-report.js';
import type { HttpAnswer, HttpRequest } from '../../../ports/http.js';
import type { Authentication } from './authentication.js';
import { redactSecrets } from './credentials.js';
import {
  describeUnsafeUrl,
  resolveOAuth2Options,
  type OAuth2Options,
  type ResolvedOAuth2Options,
} from './oauth2-options.js';
import { SharedRequest } from './shared-request.js';

/** Far larger than any token or discovery document. */
const MAX_RESPONSE_BYTES = 1024 * 1024;
const MAX_ERROR_TEXT_LENGTH = 200;
/** The fraction of its lifetime after which a token is renewed, so that it cannot expire in transit. */
const RENEW_AT_LIFETIME_FRACTION = 0.9;
/** A rejected token younger than this is kept, because a new one would be rejected too. */
const MIN_TOKEN_AGE_TO_REFETCH_MS = 10_000;
/** Transient HTTP statuses, in addition to 5xx. */
const TRANSIENT_HTTP_STATUSES: readonly number[] = [408, 425, 429];
/** Statuses that reject the client or its request (RFC 6749, 5.2). */
const AUTH_REJECTED_HTTP_STATUSES: readonly number[] = [400, 401, 403];

interface Token {
  readonly accessToken: string;
  readonly obtainedAtMs: number;
  readonly renewAtMs: number;
  readonly expiresAtMs: number;
}

interface TokenEndpoint {
  readonly url: string;
  /** Whether the client's credentials go in an HTTP Basic header instead of the body. */
  readonly usesBasicAuth: boolean;
  /** Whether the issuer lists no methods, so that it may support only Basic (RFC 6749, 2.3.1). */
  readonly mayNeedBasicAuth: boolean;
}

/**
 * Authenticates with the OAuth2 client credentials flow (RFC 6749, 4.4). Tokens are cached and renewed automatically.
 * @throws ConfigurationError with every problem.
 * @example
 * const authentication = oauth2Authentication({ issuerUrl: 'https://auth.example.com', clientId, clientSecret });
 */
export function oauth2Authentication(options: OAuth2Options): Authentication {
  return new OAuth2Authentication(resolveOAuth2Options(options));
}

class OAuth2Authentication implements Authentication {
  readonly method = 'token';
  readonly #options: ResolvedOAuth2Options;
  readonly #tokenRequest = new SharedRequest((abandoned) => this.#fetchWithTimeout(abandoned));
  #token: Token | undefined;
  #endpoint: TokenEndpoint | undefined;

  constructor(options: ResolvedOAuth2Options) {
    this.#options = options;
  }

  /** @throws TransportError CREDENTIALS_UNAVAILABLE, AUTHENTICATION_FAILED (not retriable). */
  async data(signal?: AbortSignal): Promise<string> {
    const cached = this.#token;
    if (cached !== undefined && this.#options.clock.now() < cached.renewAtMs) return cached.accessToken;
    try {
      return (await this.#tokenRequest.startOrJoin(signal)).accessToken;
    } catch (error) {
      if (signal?.aborted === true) throw error;
      // During an issuer outage, keep using the cached token until it expires.
      const isTransient = error instanceof TransportError && error.retriable;
      if (isTransient && cached !== undefined && this.#options.clock.now() < cached.expiresAtMs) {
        return cached.accessToken;
      }
      throw error;
    }
  }

  refused(): boolean {
    const cached = this.#token;
    if (cached === undefined || this.#options.clock.now() - cached.obtainedAtMs < MIN_TOKEN_AGE_TO_REFETCH_MS) {
      return false;
    }
    this.#token = undefined;
    return true;
  }

  async #fetchWithTimeout(abandoned: AbortSignal): Promise<Token> {
    const { clock, requestTimeoutMs } = this.#options;
    const timeout = new AbortController();
    const timer = clock.setTimer(requestTimeoutMs, () => timeout.abort());
    const abandon = (): void => timeout.abort();
    abandoned.addEventListener('abort', abandon, { once: true });
    try {
      return (this.#token = await this.#fetchToken(timeout.signal));
    } catch (error) {
      // Rediscover the endpoint after any failure.
      this.#endpoint = undefined;
      if (abandoned.aborted || !timeout.signal.aborted) throw error;
      throw this.#tokenUnavailableError(this.#options.issuerUrl, `timed out after ${requestTimeoutMs} ms`);
    } finally {
      abandoned.removeEventListener('abort', abandon);
      timer.cancel();
    }
  }

  async #fetchToken(signal: AbortSignal): Promise<Token> {
    const { url, usesBasicAuth, mayNeedBasicAuth } = (this.#endpoint ??= await this.#discoverTokenEndpoint(signal));
    const obtainedAtMs = this.#options.clock.now();
    let answer = await this.#requestToken(url, usesBasicAuth, signal);
    if (mayNeedBasicAuth && answer.status === 401) {
      const second = await this.#requestToken(url, true, signal);
      if (second.status === 200) {
        answer = second;
        this.#endpoint = { url, usesBasicAuth: true, mayNeedBasicAuth: false };
      }
    }
    const fields = parseJsonObject(answer.body);
    if (AUTH_REJECTED_HTTP_STATUSES.includes(answer.status)) throw this.#rejectionError(url, answer.status, fields);
    this.#checkStatus(url, answer.status);
    const { access_token: text, expires_in: expires } = fields;
    if (typeof text !== 'string' || text === '') {
      throw this.#tokenUnavailableError(url, 'the response has no "access_token"');
    }
    // A token without `expires_in` is not reused.
    const lifetimeMs = Number.isFinite(Number(expires)) ? Math.max(0, Number(expires ?? 0)) * 1_000 : 0;
    return {
      accessToken: text,
      obtainedAtMs,
      renewAtMs: obtainedAtMs + lifetimeMs * RENEW_AT_LIFETIME_FRACTION,
      expiresAtMs: obtainedAtMs + lifetimeMs,
    };
  }

  #requestToken(url: string, usesBasic: boolean, signal: AbortSignal): Promise<HttpAnswer> {
    const { clientId, clientSecret, audience, scope } = this.#options;
    const form = new URLSearchParams({
      grant_type: 'client_credentials',
      ...(!usesBasic && { client_id: clientId, client_secret: clientSecret }),
    });
    if (audience !== undefined) form.set('audience', audience);
    if (scope !== undefined) form.set('scope', scope);
    const headers = {
      'content-type': 'application/x-www-form-urlencoded',
      accept: 'application/json',
      ...(usesBasic && { authorization: `Basic ${encodeBasicAuthCredentials(this.#options)}` }),
    };
    return this.#send({ method: 'POST', url, headers, body: form.toString(), signal });
  }

  async #discoverTokenEndpoint(signal: AbortSignal): Promise<TokenEndpoint> {
    const url = `${this.#options.issuerUrl.replace(/\/+$/, '')}/.well-known/openid-configuration`;
    const answer = await this.#send({ method: 'GET', url, headers: { accept: 'application/json' }, signal });
    this.#checkStatus(url, answer.status);
    const { token_endpoint: endpoint, token_endpoint_auth_methods_supported: methods } = parseJsonObject(answer.body);
    const problem = describeUnsafeUrl(endpoint);
    if (problem !== undefined) throw this.#tokenUnavailableError(url, `its "token_endpoint" ${problem}`, false);
    const isListed = Array.isArray(methods);
    const usesBasic = isListed && methods.includes('client_secret_basic') && !methods.includes('client_secret_post');
    return { url: endpoint as string, usesBasicAuth: usesBasic, mayNeedBasicAuth: !isListed };
  }

  async #send(request: Omit<HttpRequest, 'maxBytes'>): Promise<HttpAnswer> {
    try {
      return await this.#options.http({ ...request, maxBytes: MAX_RESPONSE_BYTES });
    } catch (error) {
      const failure = toError(error);
      const causes = formatCauseChain(failure);
      // Do not attach the cause: an HTTP client's error may hold the request, including the secret.
      throw this.#tokenUnavailableError(request.url, `${errorMessage(failure)}${causes === '' ? '' : ` <- ${causes}`}`);
    }
  }

  #checkStatus(url: string, status: number): void {
    if (status >= 200 && status < 300) return;
    throw this.#tokenUnavailableError(
      url,
      `status ${status}`,
      status >= 500 || TRANSIENT_HTTP_STATUSES.includes(status),
    );
  }

  #rejectionError(url: string, status: number, fields: Readonly<Record<string, unknown>>): TransportError {
    const reason = [fields['error'], fields['error_description']].filter((text) => typeof text === 'string').join(', ');
    const detail = reason === '' ? '' : `, "${this.#redactSecrets(reason)}"`;
    const text = `oauth2: ${url} rejected client "${this.#options.clientId}" with status ${status}${detail}`;
    return new TransportError('AUTHENTICATION_FAILED', text, { retriable: false });
  }

  #tokenUnavailableError(url: string, what: string, retriable = true): TransportError {
    return new TransportError('CREDENTIALS_UNAVAILABLE', `oauth2: no token from ${url}: ${this.#redactSecrets(what)}`, {
      retriable,
    });
  }

  /** Redacts and truncates external text that may echo the secret. */
  #redactSecrets(text: string): string {
    const { clientSecret } = this.#options;
    const encodings = [
      formUrlEncode(clientSecret),
      encodeURIComponent(clientSecret),
      encodeBasicAuthCredentials(this.#options),
    ];
    return redactSecrets(text, [clientSecret, ...encodings]).slice(0, MAX_ERROR_TEXT_LENGTH);
  }
}

function formUrlEncode(text: string): string {
  return new URLSearchParams({ s: text }).toString().slice(2);
}

function encodeBasicAuthCredentials({ clientId, clientSecret }: ResolvedOAuth2Options): string {
  return btoa(`${formUrlEncode(clientId)}:${formUrlEncode(clientSecret)}`);
}

/** Parses a JSON object. Any other input yields an empty object. */
function parseJsonObject(body: string): Readonly<Record<string, unknown>> {
  try {
    const parsed: unknown = JSON.parse(body);
    return typeof parsed === 'object' && parsed !== null ? (parsed as Readonly<Record<string, unknown>>) : {};
  } catch {
    return {};
  }
}
