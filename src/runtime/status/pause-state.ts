// The handlers that are paused on all workers, according to the commands on the control topic.
import { evictOldest } from '../../core/base/bounded.js';
import type { OperatorCommand, HandlerIdentity } from './report-types.js';
import { handlerIdentityKey } from './status-messages.js';

const MAX_PAUSED_HANDLERS = 10_000;

export interface AllWorkersPause extends HandlerIdentity {
  readonly atMs: number;
  readonly reason: string | undefined;
}

export class PauseState {
  readonly #pauseByHandler: Map<string, AllWorkersPause> = new Map();

  apply(command: OperatorCommand): void {
    const { handler, subscription, atMs } = command;
    if (command.action === 'resume') this.#pauseByHandler.delete(handlerIdentityKey(command));
    if (command.action !== 'pause') return;
    this.#pauseByHandler.set(handlerIdentityKey(command), { handler, subscription, atMs, reason: command.reason });
    evictOldest(this.#pauseByHandler, MAX_PAUSED_HANDLERS);
  }

  findPause(identity: HandlerIdentity): AllWorkersPause | undefined {
    return this.#pauseByHandler.get(handlerIdentityKey(identity));
  }

  list(): AllWorkersPause[] {
    return [...this.#pauseByHandler.values()];
  }
}
