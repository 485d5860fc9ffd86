// The runtime's states and their allowed transitions.
import { PulseworkError, toError } from '../../core/base/errors.js';

/** `failed` means that startup failed or a handler returned `fatal`. `closed` and `failed` are final. */
export type RuntimeState = 'idle' | 'starting' | 'running' | 'draining' | 'closed' | 'failed';

const ALLOWED_TRANSITIONS: Readonly<Record<RuntimeState, readonly RuntimeState[]>> = {
  idle: ['starting'],
  starting: ['running', 'failed'],
  running: ['draining'],
  draining: ['closed', 'failed'],
  closed: [],
  failed: [],
};

export class Lifecycle {
  #state: RuntimeState = 'idle';

  get state(): RuntimeState {
    return this.#state;
  }

  /** @throws PulseworkError ILLEGAL_STATE when the table does not allow it. */
  transitionTo(to: RuntimeState): void {
    if (!ALLOWED_TRANSITIONS[this.#state].includes(to)) {
      throw new PulseworkError('ILLEGAL_STATE', `runtime is ${this.#state}; it cannot become ${to}`);
    }
    this.#state = to;
  }

  /** @throws PulseworkError ILLEGAL_STATE unless the current state is one of `needed`. */
  requireState(call: string, ...needed: readonly RuntimeState[]): void {
    if (needed.includes(this.#state)) return;
    throw new PulseworkError(
      'ILLEGAL_STATE',
      `runtime is ${this.#state}; ${call} requires it to be ${needed.join(' or ')}`,
    );
  }
}

/** Wraps an error as START_FAILED, unless it already has that code. */
export function startFailedError(what: string, error: unknown): PulseworkError {
  if (error instanceof PulseworkError && error.code === 'START_FAILED') return error;
  return new PulseworkError('START_FAILED', `${what}: ${toError(error).message}`, { cause: error });
}
