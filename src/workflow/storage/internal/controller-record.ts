// A controller is state that workers share, such as a schedule. Workers scan and lease it like a workflow. A *pass* is
// one call of the controller: it reads the state and the commands, decides, and its result is written.
//
// A controller stores each decision before it acts on it, so a crash only repeats an idempotent action. `store-upkeep.ts`
// wakes idle controllers, which then delete or rewrite their records.
import type {
  InboxEvent,
  WorkflowRecord,
  WorkflowWrite,
  WorkflowSnapshot,
} from '../../../ports/workflow/workflow-store.js';

/** Bounds the write that ends a pass, however many commands a burst has left in the inbox. */
export const MAX_COMMANDS_PER_PASS = 500;

export interface ControllerResult<State> {
  readonly state: State;
  /** Commands that stay in the inbox. The next pass receives them again. @default none */
  readonly keptCommands?: readonly unknown[] | undefined;
  /** When the next pass is due without a command. `now` keeps the lease. */
  readonly nextRunAt: 'now' | number | undefined;
}

/**
 * Computes the next state. A pass may be repeated, or run on a worker that has lost the lease. It must therefore store
 * a decision first, and carry it out idempotently in the next pass.
 */
export type Controller<State, Command> = (
  state: State,
  commands: readonly Command[],
) => Promise<ControllerResult<State>>;

/** When to check again for something that has been awaited since `sinceMs`. Long waits are checked less often. */
export function nextPollAtMs(sinceMs: number, nowMs: number): number {
  return nowMs + Math.min(60_000, Math.max(250, Math.ceil((nowMs - sinceMs) / 10)));
}

export interface ControllerSnapshot<State, Command> {
  readonly state: State;
  /** Those that no pass has consumed, oldest first. */
  readonly commands: readonly Command[];
}

export function decodeController<State, Command>({
  record,
  inbox,
}: Pick<WorkflowSnapshot, 'record' | 'inbox'>): ControllerSnapshot<State, Command> {
  return { state: record.input as State, commands: commandsOf(inbox) };
}

export function commandsOf<Command>(events: readonly InboxEvent[]): Command[] {
  return events.map(({ payload }) => payload as Command);
}

/** The write that ends a pass over `events`, and the events that stay in the inbox. */
export function encodePass(
  { seed, version }: WorkflowRecord,
  events: readonly InboxEvent[],
  { state, keptCommands }: ControllerResult<unknown>,
): Pick<WorkflowWrite, 'change' | 'consumed'> & { readonly kept: readonly InboxEvent[] } {
  const kept = new Set(keptCommands);
  return {
    change: { status: 'continued', input: state, seed, version },
    consumed: events.filter(({ payload }) => !kept.has(payload)).map(({ seq }) => seq),
    kept: events.filter(({ payload }) => kept.has(payload)),
  };
}
