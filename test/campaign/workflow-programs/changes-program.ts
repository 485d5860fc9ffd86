// Generates a workflow whose code changes while it runs, and the calls that it receives.
import { scattered } from '../../support/seeded.js';

export interface Try {
  readonly isSlow: boolean;
  readonly failures: number;
}

export type Line = { readonly id: string } & (
  | { readonly kind: 'step'; readonly isUndoable: boolean; readonly isSlow: boolean; readonly failures: number }
  /** An `initial` patch is removed by a deploy, and a `step` or `price` patch is added. */
  | { readonly kind: 'patch'; readonly change: 'initial' | 'step' | 'price' }
  | { readonly kind: 'child'; readonly failures: number }
  /** Runs parallel steps and catches all their failures. It then goes on with a fallback, or alerts and throws. */
  | { readonly kind: 'caught'; readonly tries: readonly Try[]; readonly reaction: 'fallback' | 'nothing' | 'rethrow' }
  /** A `detour` depends on a compensated step, which returns another result each time. A `bug` needs a patch. */
  | { readonly kind: 'uuid' | 'publish' | 'sleep' | 'signal' | 'detour' | 'bug' }
);

export type Action = 'deploy' | 'pay' | 'go' | 'add' | 'add slowly' | 'cancel';

export interface ChangesProgram {
  readonly lanes: readonly (readonly Line[])[];
  /** All steps have one name, so that a result that reaches the wrong step shows. */
  readonly sharesNames: boolean;
  /** Set if a first round continues as new: how often it fails. Both rounds name the same child. */
  readonly firstRoundFailures: number | undefined;
  readonly actions: readonly { readonly afterMs: number; readonly action: Action }[];
}

const ACTIONS: readonly Action[] = ['deploy', 'deploy', 'deploy', 'pay', 'go', 'add', 'add', 'add slowly', 'cancel'];
const KINDS = ['step', 'step', 'step', 'step', 'patch', 'patch', 'patch', 'uuid', 'uuid', 'sleep', 'sleep'] as const;

export function generateChanges(seed: number): ChangesProgram {
  const random = scattered(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const oneOf = <T>(values: readonly T[]): T => values[below(values.length)]!;
  const failures = (): number => oneOf([0, 0, 0, 0, 1, 1, 2]);
  const hasDetour = below(4) === 0;
  // After a detour, only an operation with a name of its own can receive its earlier result.
  const used = new Set<string>();
  const line = (lane: number, at: number): Line => {
    const id = `${lane}.${at}`;
    const rare = ['publish', 'child', 'bug', lane === 0 ? 'signal' : 'sleep'] as const;
    const kind = oneOf<Exclude<Line['kind'], 'caught'>>([
      ...KINDS,
      ...rare,
      ...(hasDetour ? (['detour', 'detour', 'detour'] as const) : []),
    ]);
    if (hasDetour && (kind === 'publish' || kind === 'child') && used.has(kind)) return { id, kind: 'uuid' };
    used.add(kind);
    if (kind === 'step') return { id, kind, isUndoable: below(3) === 0, isSlow: below(2) === 0, failures: failures() };
    if (kind === 'patch') return { id, kind, change: oneOf(['initial', 'step', 'price'] as const) };
    return kind === 'child' ? { id, kind, failures: failures() } : { id, kind };
  };
  const laneCount = hasDetour ? 1 : 1 + below(2);
  const program: ChangesProgram = {
    lanes: Array.from({ length: laneCount }, (_, lane) =>
      Array.from({ length: 2 + below(5) }, (_, at) => line(lane, at)),
    ),
    sharesNames: !hasDetour && below(2) === 0,
    firstRoundFailures: !hasDetour && below(8) === 0 ? below(2) : undefined,
    actions: Array.from({ length: 1 + below(6) }, () => ({ afterMs: 1 + below(400), action: oneOf(ACTIONS) })),
  };
  if (hasDetour || seed % 2 === 1) return program;
  const caught = (id: string): Line => ({
    id,
    kind: 'caught',
    tries: Array.from({ length: 1 + below(2) }, () => ({ isSlow: below(2) === 0, failures: oneOf([0, 1, 1, 1, 2]) })),
    reaction: oneOf(['fallback', 'fallback', 'nothing', 'rethrow'] as const),
  });
  const extra = Array.from({ length: 1 + below(3) }, (_, at) => line(laneCount, at));
  const lanes = [...program.lanes, extra].map((lines, lane) =>
    lines.toSpliced(below(lines.length + 1), 0, caught(`${lane}.9`)),
  );
  return { ...program, lanes };
}
