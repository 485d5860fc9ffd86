// The handlers that are paused on all workers, according to the commands on the control topic.
import { evictOldest } from '../../core/base/bounded.js';
import type { Command, HandlerIdentity } from './report-types.js';
import { identityKey } from './status-messages.js';

const MAX_PAUSES = 10_000;

export interface SharedPause extends HandlerIdentity {
  readonly atMs: number;
  readonly reason: string | undefined;
}

export class PauseState {
  readonly #pauses: Map<string, SharedPause> = new Map();

  apply(command: Command): void {
    const { handler, subscription, atMs } = command;
    if (command.action === 'resume') this.#pauses.delete(identityKey(command));
    if (command.action !== 'pause') return;
    this.#pauses.set(identityKey(command), { handler, subscription, atMs, reason: command.reason });
    evictOldest(this.#pauses, MAX_PAUSES);
  }

  of(identity: HandlerIdentity): SharedPause | undefined {
    return this.#pauses.get(identityKey(identity));
  }

  list(): SharedPause[] {
    return [...this.#pauses.values()];
  }
}
