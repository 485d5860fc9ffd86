// The workflow that every engine runs: a chain of steps, which returns how many of them ran.
import { createHash } from 'node:crypto';
import { setTimeout } from 'node:timers/promises';

export const SHAPES = ['signal', 'child', 'large'] as const;

interface Item {
  readonly sku: string;
  readonly name: string;
  readonly cents: number;
  readonly isListed: boolean;
}

export interface Chain {
  readonly steps: number;
  /** How long each step waits, as it would for I/O. With 0, it returns at once. */
  readonly stepMs: number;
  /** `signal` first waits for its caller's signal, `child` runs the steps in a child, and `large` has 100 KB results. */
  readonly shape?: (typeof SHAPES)[number] | undefined;
  /** Only makes the input larger. */
  readonly items?: readonly Item[] | undefined;
}

/** Starts a workflow and resolves with its result. */
export type Engine = (chain: Chain) => Promise<unknown>;

/** About 100 KB as JSON. */
export const LARGE_VALUE: readonly Item[] = Array.from({ length: 1_000 }, (_, n) => ({
  sku: createHash('sha256').update(String(n)).digest('hex').slice(0, 24),
  name: `a product with the index ${n}`,
  cents: 1_000 + n,
  isListed: true,
}));

type StepResult = number | readonly object[];

export async function step({ stepMs, shape }: Chain): Promise<StepResult> {
  if (shape === 'large') return LARGE_VALUE;
  return stepMs === 0 ? 1 : setTimeout(stepMs, 1);
}

/** 1 for a result that has arrived whole. */
export function countOf(result: StepResult): number {
  return typeof result === 'number' ? result : result.length / LARGE_VALUE.length;
}
