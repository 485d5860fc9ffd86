// Generates code that catches every error, loops and takes a lock, under deadlines that have grace periods.
import { scattered } from '../../support/seeded.js';

export interface Bound {
  readonly timeoutMs: number;
  readonly graceMs: number | undefined;
}

export interface DeadlineStep {
  readonly kind: 'step';
  readonly name: string;
  readonly ms: number;
  readonly honoursAbort: boolean;
  readonly hasCompensation: boolean;
  readonly reruns: boolean;
}

export type DeadlineStatement =
  | DeadlineStep
  /** No signal or reply ever arrives. */
  | { readonly kind: 'sleep' | 'signal' | 'remote' | 'child'; readonly ms: number }
  /** `catch` and `loop` ignore every error, and `loop` never ends by itself. */
  | { readonly kind: 'catch' | 'loop' | 'lock'; readonly body: DeadlineBlock }
  | { readonly kind: 'all'; readonly branches: readonly DeadlineBlock[] }
  | ({ readonly kind: 'scope'; readonly name: string; readonly body: DeadlineBlock } & Bound);

export type DeadlineBlock = readonly DeadlineStatement[];

export interface DeadlineProgram extends Bound {
  /** What has the outermost deadline. */
  readonly bounded: 'workflow' | 'scope';
  readonly body: DeadlineBlock;
}

export function generateDeadlines(seed: number): DeadlineProgram {
  const random = scattered(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const oneOf = <const T>(...values: T[]): T => values[below(values.length)]!;
  // Multiples of 100 ms make ties common.
  const ms = (most: number): number => 100 * (1 + below(most));
  const grace = (): number => oneOf(0, ms(5), ms(15));
  let count = 0;
  const leaf = (): DeadlineStatement => {
    if (random() < 0.4) return { kind: oneOf('sleep', 'sleep', 'signal', 'remote', 'child'), ms: ms(10) };
    const flags = { honoursAbort: random() < 0.5, hasCompensation: random() < 0.5, reruns: random() < 0.1 };
    return { kind: 'step', name: `step-${count++}`, ms: oneOf(ms(10), ms(10), ms(80)), ...flags };
  };
  const statement = (depth: number, isLocked: boolean): DeadlineStatement => {
    const draw = depth === 0 ? 1 : random();
    const body = (locks = isLocked): DeadlineBlock => block(depth - 1, locks);
    if (draw < 0.3) return { kind: 'catch', body: body() };
    if (draw < 0.5) {
      return {
        kind: 'scope',
        name: `scope-${count++}`,
        body: body(),
        timeoutMs: ms(20),
        graceMs: oneOf(undefined, grace(), grace()),
      };
    }
    if (draw < 0.62) return { kind: 'all', branches: [body(), body()] };
    // The lock is not reentrant, and an endless loop would never release it.
    if (draw < 0.77 && !isLocked) return { kind: 'lock', body: body(true) };
    return draw < 0.8 && !isLocked ? { kind: 'loop', body: [leaf()] } : leaf();
  };
  const block = (depth: number, isLocked: boolean): DeadlineBlock =>
    Array.from({ length: 1 + below(3) }, () => statement(depth, isLocked));
  const body = block(3, false).map((each) => ({ kind: 'catch', body: [each] }) as const);
  return { bounded: oneOf('workflow', 'scope'), timeoutMs: ms(30), graceMs: grace(), body };
}
