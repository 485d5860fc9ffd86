// A story as plain data: the program of each order, and the faults that the orders and their workers meet.

/** How the provider treats the requests of one step. */
export interface Answers {
  /** The first request has its effect at once, and is answered after this time. */
  readonly delayMs?: number | undefined;
  /** So many answers are lost after the effect. `'all'` lasts until the provider is repaired. */
  readonly lost?: number | 'all' | undefined;
  readonly isDeclined?: boolean | undefined;
  /** No request arrives until the provider is repaired. */
  readonly isUnreachable?: boolean | undefined;
}

interface ProviderCall {
  readonly name: string;
  readonly answers: Answers;
  /** What the function of a local step does when its signal aborts. @default it throws */
  readonly onAbort?: 'ignore' | 'return' | undefined;
}

/** A step with `compensate`. A remote handler either reports its errors with `stepFailure`, or lets them escape. */
export interface Charge extends ProviderCall {
  readonly kind: 'charge';
  readonly route: 'local' | 'map' | 'remote' | 'throwing remote';
  readonly refundAnswers: Answers;
  readonly timeoutMs?: number | undefined;
}

/** A step without `compensate`, whose effect only an operator can take back. */
export interface Ship extends ProviderCall {
  readonly kind: 'ship';
  readonly isCaught: boolean;
}

export interface Sleep {
  readonly kind: 'sleep';
  readonly name: string;
  readonly ms: number;
}

/** The workflow code throws. */
export interface Fail {
  readonly kind: 'fail';
}

export interface Parallel {
  readonly kind: 'parallel';
  readonly branches: readonly Block[];
}

export interface Scope {
  readonly kind: 'scope';
  readonly name: string;
  readonly body: Block;
  readonly isCaught: boolean;
  readonly timeoutMs?: number | undefined;
  readonly graceMs?: number | undefined;
  /** The scope races a sleep of this length. */
  readonly raceMs?: number | undefined;
}

export interface Child {
  readonly kind: 'child';
  readonly runs: Runs;
  /** Whether `flow.child` has `compensate`. */
  readonly isCompensated: boolean;
}

export type Statement = Charge | Ship | Sleep | Fail | Parallel | Scope | Child;
export type Block = readonly Statement[];
/** The workflow continues as new after each block but the last. */
export type Runs = readonly Block[];

export const ORDER_TYPES = ['order', 'timed-order', 'timed-order-with-grace'] as const;
export const CHILD_TYPE = 'part';
export const WORKFLOW_TYPES = [...ORDER_TYPES, CHILD_TYPE] as const;

export interface Outage {
  readonly fromMs: number;
  readonly forMs: number;
  /** Whether requests still have their effect, so that only the answers are lost. */
  readonly hasEffects: boolean;
}

export interface Order {
  readonly id: string;
  readonly type: (typeof ORDER_TYPES)[number];
  readonly runs: Runs;
  readonly cancelAtMs?: number | undefined;
  /** An outage of the provider, for this order alone. */
  readonly outage?: Outage | undefined;
}

export type FleetEvent =
  | { readonly atMs: number; readonly kind: 'crash' | 'restart'; readonly worker: number }
  | { readonly atMs: number; readonly kind: 'database outage'; readonly forMs: number }
  /** Starts the next phase of the rollout. */
  | { readonly atMs: number; readonly kind: 'deploy' };

/** All times count from the start of the orders. */
export interface Story {
  readonly orders: readonly Order[];
  readonly events: readonly FleetEvent[];
  /** Decides between the operator's answers where several are truthful. */
  readonly operatorSeed: number;
}

export function blocksOf(statement: Statement): readonly Block[] {
  if (statement.kind === 'parallel') return statement.branches;
  if (statement.kind === 'child') return statement.runs;
  return statement.kind === 'scope' ? [statement.body] : [];
}

/** The statements of one run, without those of its children. */
export function statementsOf(block: Block): Statement[] {
  return block.flatMap((statement) => {
    const inner = statement.kind === 'child' ? [] : blocksOf(statement);
    return [statement, ...inner.flatMap(statementsOf)];
  });
}

/**
 * A run without any `compensate` is no saga: it fails loudly, and leaves the work of its children alone. A run that
 * starts children must therefore begin with a charge.
 */
export function isSaga(block: Block): boolean {
  return block[0]?.kind === 'charge' || statementsOf(block).every(({ kind }) => kind !== 'child');
}
