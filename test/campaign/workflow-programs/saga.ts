// Generates sagas with background branches and updates, and the calls that arrive while they are being written.
import { scattered } from '../../support/seeded.js';

export interface SagaStep {
  readonly kind: 'step';
  readonly name: string;
  /** `outage` fails permanently until the workflow is retried. `flaky` fails its first attempt. */
  readonly outcome: 'ok' | 'flaky' | 'outage';
  readonly ms: number;
  readonly honoursAbort: boolean;
}

export type SagaStatement =
  | SagaStep
  /** `deadline` polls until a timer wins, and then throws. A `bug` is a TypeError in a branch. */
  | { readonly kind: 'sleep' | 'signal' | 'child' | 'deadline' | 'bug' | 'bug in loser' | 'throw'; readonly ms: number }
  /** `background` runs `other` in a finally block. `rethrow` runs it after an error, and ignores its failure. */
  | { readonly kind: 'all' | 'background' | 'rethrow'; readonly body: SagaBlock; readonly other: SagaBlock };

export type SagaBlock = readonly SagaStatement[];

export interface Arrival {
  readonly call: 'signal' | 'update' | 'cancel';
  /** The call is stored while this write is under way. `last` is the write that ends a run. */
  readonly write: number | 'last';
  /** If positive, the call comes this long after the write instead. */
  readonly delayMs: number;
}

export interface Saga {
  readonly body: SagaBlock;
  /** All runs but the last end with `continueAsNew`. */
  readonly runs: number;
  /** Whether the last run reads signals until none is left. */
  readonly drains: boolean;
  /** How long the step in the update handler takes. 0 means that it has no step. */
  readonly updateMs: number;
  readonly relayDelayMs: number;
  readonly arrivals: readonly Arrival[];
}

export function generateSaga(seed: number): Saga {
  const random = scattered(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const oneOf = <const T>(...values: T[]): T => values[below(values.length)]!;
  const several = <T>(most: number, create: () => T): T[] => Array.from({ length: 1 + below(most) }, create);
  const ms = (): number => 1 + below(2_000);
  let steps = 0;
  const step = (outcome: SagaStep['outcome'] = oneOf('ok', 'ok', 'ok', 'ok', 'ok', 'flaky', 'outage')): SagaStep => ({
    kind: 'step',
    name: `step-${steps++}`,
    outcome,
    ms: ms(),
    honoursAbort: random() < 0.5,
  });
  const leaf = (): SagaStatement =>
    random() < 0.6 ? step() : { kind: oneOf('sleep', 'signal', 'signal', 'child'), ms: ms() };
  const statement = (depth: number): SagaStatement => {
    const draw = random();
    if (draw < 0.08) return { kind: oneOf('deadline', 'bug', 'bug in loser', 'throw'), ms: ms() };
    if (draw < 0.3) return { kind: 'background', body: several(2, leaf), other: oneOf([], [step('ok')]) };
    if (draw < 0.36) return { kind: 'rethrow', body: [step()], other: [step('outage')] };
    if (draw > 0.5 || depth === 0) return leaf();
    const branch = (): SagaBlock => several(3, () => statement(depth - 1));
    return { kind: 'all', body: branch(), other: branch() };
  };
  return {
    body: several(4, () => statement(1)),
    runs: oneOf(1, 1, 2),
    drains: random() < 0.5,
    updateMs: oneOf(0, ms(), ms()),
    relayDelayMs: oneOf(0, 0, ms()),
    arrivals: several(5, () => ({
      call: oneOf('signal', 'signal', 'signal', 'update', 'update', 'update', 'cancel'),
      write: random() < 0.25 ? 'last' : below(1 + below(20)),
      delayMs: oneOf(0, 0, ms()),
    })),
  };
}

export function hasStatement(block: SagaBlock, kinds: readonly SagaStatement['kind'][]): boolean {
  return block.some(
    (each) => kinds.includes(each.kind) || ('body' in each && hasStatement([...each.body, ...each.other], kinds)),
  );
}
