// Generates workflows with scopes, races, children, signal handlers and a timeout, and the calls that they receive.
import { scattered } from '../../support/seeded.js';

export interface ControlStep {
  readonly kind: 'step';
  readonly name: string;
  /** `outage` fails permanently until the workflow is retried. `flaky` fails its first attempt. */
  readonly outcome: 'ok' | 'flaky' | 'outage';
  readonly ms: number;
  readonly honoursAbort: boolean;
  readonly hasCompensation: boolean;
}

export interface ControlChild {
  /** A `stubborn` child completes although it is cancelled. A `watched` child is detached, and awaited at the end. */
  readonly kind: 'child' | 'stubborn' | 'detached' | 'watched';
  readonly name: string;
  readonly ms: number;
}

export interface ControlScope {
  readonly kind: 'scope';
  readonly name: string;
  readonly body: ControlBlock;
  readonly stop: 'never' | 'timeout' | 'cancel';
  readonly ms: number;
  readonly isCaught: boolean;
  readonly hasCleanup: boolean;
}

export type ControlStatement =
  | ControlStep
  | ControlChild
  | ControlScope
  | { readonly kind: 'sleep' | 'throw'; readonly ms: number }
  | { readonly kind: 'race'; readonly scopes: readonly ControlScope[] }
  | { readonly kind: 'all'; readonly branches: readonly ControlBlock[] };

export type ControlBlock = readonly ControlStatement[];

export interface ControlCall {
  /** `item` signals the main workflow. `digest` and `job` go to workflows whose id is reused. */
  readonly call: 'item' | 'cancel' | 'digest' | 'job';
  readonly id: string;
  readonly atMs: number;
}

export interface ControlProgram {
  readonly body: ControlBlock;
  /** All runs but the last end with `continueAsNew`. */
  readonly runs: number;
  readonly timeoutMs: number | undefined;
  /** How long the step in the signal handler takes. */
  readonly handlerMs: number;
  /** Some calls are made twice, like a redelivery. */
  readonly calls: readonly ControlCall[];
}

/** @param hasFaults a step whose result is lost must then succeed again, so no step reacts to its abort signal */
export function generateControl(seed: number, hasFaults: boolean): ControlProgram {
  const random = scattered(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const oneOf = <const T>(...values: T[]): T => values[below(values.length)]!;
  const several = <T>(most: number, create: () => T): T[] => Array.from({ length: 1 + below(most) }, create);
  // Multiples of 100 ms make ties common.
  const ms = (most = 15): number => 100 * (1 + below(most));
  let count = 0;
  const step = (): ControlStep => ({
    kind: 'step',
    name: `step-${count++}`,
    outcome: oneOf('ok', 'ok', 'ok', 'ok', 'ok', 'ok', 'flaky', 'outage'),
    ms: ms(),
    honoursAbort: random() < 0.5 && !hasFaults,
    hasCompensation: random() < 0.75,
  });
  const scope = (depth: number): ControlScope => ({
    kind: 'scope',
    name: `scope-${count++}`,
    body: block(depth - 1),
    stop: oneOf('never', 'timeout', 'timeout', 'cancel'),
    ms: ms(30),
    isCaught: random() < 0.8,
    hasCleanup: random() < 0.3,
  });
  const leaf = (draw: number): ControlStatement => {
    if (draw < 0.62) return step();
    if (draw < 0.75) return { kind: oneOf('sleep', 'sleep', 'sleep', 'throw'), ms: ms() };
    return { kind: oneOf('child', 'stubborn', 'detached', 'watched'), name: `child-${count++}`, ms: ms(30) };
  };
  const statement = (depth: number): ControlStatement => {
    const draw = depth === 0 ? 1 : random();
    if (draw < 0.35) return scope(depth);
    if (draw < 0.5) return { kind: 'race', scopes: [scope(depth), scope(depth)] };
    return draw < 0.6 ? { kind: 'all', branches: [block(depth - 1), block(depth - 1)] } : leaf(random());
  };
  const block = (depth: number): ControlBlock => several(depth === 2 ? 3 : 2, () => statement(depth));
  const calls = several(7, () => ({
    call: oneOf('item', 'item', 'item', 'digest', 'digest', 'digest', 'job', 'job', 'cancel'),
    id: `call-${count++}.`,
    atMs: ms(50),
  }));
  return {
    body: block(2),
    runs: oneOf(1, 1, 2),
    timeoutMs: random() < 0.15 ? ms(60) : undefined,
    handlerMs: ms(),
    calls: calls.flatMap((call) => (random() < 0.4 ? [call, { ...call, atMs: call.atMs + ms(50) }] : [call])),
  };
}
