// A controller is state that workers share, such as a schedule. It is a store record with a reserved name: `input`
// holds the state, signals carry commands, and the lease admits one writer. It therefore works on every store.
import type { WorkflowKey, WorkflowStore } from '../../ports/workflow-store.js';

/** The format of the state and the commands. */
export const CONTROLLER_FORMAT_VERSION = 1;

/** Bounds the write that ends a turn, however many commands a burst has left in the inbox. */
export const MAX_COMMANDS_PER_PASS = 500;

export interface ControllerResult<State> {
  readonly state: State;
  /** Commands that stay in the inbox. The next turn receives them again. @default none */
  readonly keptCommands?: readonly unknown[] | undefined;
  /** When the next turn is due without a command. `now` keeps the lease. */
  readonly nextRunAt: 'now' | number | undefined;
}

/**
 * Computes the next state. A turn may be repeated, or run on a worker that has lost the lease. It must therefore store
 * a decision first, and carry it out idempotently in the next turn.
 */
export type Controller<State, Command> = (
  state: State,
  commands: readonly Command[],
) => Promise<ControllerResult<State>>;

/** Has no effect if the record exists. */
export async function createRecordIfAbsent(
  store: WorkflowStore,
  key: WorkflowKey,
  state: unknown,
  nowMs: number,
  attributes: Readonly<Record<string, string>> = {},
): Promise<void> {
  await store.start(key, { version: CONTROLLER_FORMAT_VERSION, input: state, seed: 'controller', attributes }, nowMs);
}

/** When to check again for something that has been awaited since `sinceMs`. Long waits are checked less often. */
export function nextPollAtMs(sinceMs: number, nowMs: number): number {
  return nowMs + Math.min(60_000, Math.max(250, Math.ceil((nowMs - sinceMs) / 10)));
}
