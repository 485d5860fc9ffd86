// Generates the handler options and the faults of one liveness run from its seed.
import type { HandlerOptions } from '../../../src/index.js';
import { scattered } from '../../support/seeded.js';

export interface HandlerShape {
  readonly options: HandlerOptions & { readonly concurrency: number };
  readonly batch: { readonly maxMessages: number; readonly maxMessagesPerKey?: number } | undefined;
  readonly isIdempotent: boolean;
  /** `returns` passes a message to `success()`, and `calls` uses `runtime.publisher()`. */
  readonly output: 'none' | 'returns' | 'calls';
}

/** Faults that last until they are switched off. */
export const CONDITIONS = ['db-down', 'all-fail', 'output-down', 'output-rejected', 'letters-down'] as const;
export type Condition = (typeof CONDITIONS)[number];

export type Step =
  | { readonly kind: 'publish'; readonly handler: number; readonly count: number; readonly isPoison: boolean }
  | { readonly kind: 'toggle'; readonly condition: Condition }
  /** The handler's next run hangs until the faults end, or is a long job that outlasts them. Both obey their signal. */
  | { readonly kind: 'hang' | 'long'; readonly handler: number }
  | { readonly kind: 'unload'; readonly handler: number }
  | { readonly kind: 'replace-worker' }
  | { readonly kind: 'wait'; readonly ms: number };

export interface Program {
  readonly setting: { readonly seed: number; readonly workers: number; readonly handlers: readonly HandlerShape[] };
  readonly steps: readonly Step[];
}

/** A wait of this length outlasts every backoff, so a handler without progress must report why. */
export const LONG_WAIT_MS = 100_000;

class Dice {
  readonly #random: () => number;

  constructor(seed: number) {
    this.#random = scattered(seed);
  }

  oneOf<const T>(values: readonly T[]): T {
    return values[Math.floor(this.#random() * values.length)]!;
  }

  oneIn(count: number): boolean {
    return this.#random() * count < 1;
  }
}

export function generateProgram(seed: number): Program {
  const dice = new Dice(seed);
  const handlers = [generateHandler(dice), generateHandler(dice)];
  // A run with few kinds of fault repeats them, and so reaches deeper states.
  const conditions = [dice.oneOf(CONDITIONS), dice.oneOf(['db-down', ...CONDITIONS])];
  const steps = Array.from({ length: dice.oneOf([8, 14, 24]) }, (): Step[] => [
    generateStep(dice, conditions),
    { kind: 'wait', ms: dice.oneOf([0, 0, 20, 300, 300, 1_500, 8_000, LONG_WAIT_MS]) },
  ]);
  return { setting: { seed, workers: dice.oneOf([1, 1, 2]), handlers }, steps: steps.flat() };
}

function generateHandler(dice: Dice): HandlerShape {
  const subscription = dice.oneOf<HandlerOptions>([
    {},
    { ackTimeoutMs: 12_000 },
    { ackTimeoutMs: 12_000, retryTopic: dice.oneIn(2) },
    { retryTopic: true },
    { type: 'key-shared', ordering: 'none' },
    { type: 'key-shared', ordering: 'key', orderedNegativeAck: dice.oneOf(['disabled', 'best-effort']) },
    { type: 'failover' },
    { type: 'failover', ordering: dice.oneOf(['key', 'partition']) },
  ]);
  const hasGroups = (subscription.ordering ?? 'none') !== 'none' && dice.oneIn(2);
  const batch = dice.oneIn(3) ? { maxMessages: 3, ...(hasGroups && { maxMessagesPerKey: 3 }) } : undefined;
  const options = {
    ...subscription,
    concurrency: dice.oneOf([1, 2, 4, 16]),
    ...(dice.oneIn(4) && { timeoutMs: 5_000 }),
    ...(dice.oneIn(4) && { deliveryPause: { windowSize: dice.oneOf([1, 3]), maxDelayMs: 10_000 } }),
    ...(dice.oneIn(5) && subscription.ordering !== 'key' && { transactional: { group: dice.oneIn(2) } }),
    ...(dice.oneIn(5) && { maxHeld: 3 }),
    ...(dice.oneIn(5) && { maxHeldBytes: 300 }),
    ...(dice.oneIn(5) && { maxPendingSettlements: 0 }),
    ...(dice.oneIn(5) && !hasGroups && { fairness: { ratePerSecond: 2 } }),
  };
  return {
    options,
    batch,
    isIdempotent: !hasGroups && dice.oneIn(4),
    output: dice.oneOf(['none', 'returns', 'calls']),
  };
}

function generateStep(dice: Dice, conditions: readonly Condition[]): Step {
  const handler = dice.oneOf([0, 0, 1]);
  const publish: Step = { kind: 'publish', handler, count: dice.oneOf([1, 1, 3, 8]), isPoison: dice.oneIn(6) };
  const toggle: Step = { kind: 'toggle', condition: dice.oneOf(conditions) };
  const slowRun: Step = { kind: dice.oneOf(['hang', 'long']), handler };
  const move = dice.oneOf<Step>([{ kind: 'unload', handler }, { kind: 'replace-worker' }]);
  return dice.oneOf([publish, publish, publish, publish, toggle, toggle, toggle, slowRun, slowRun, move]);
}
