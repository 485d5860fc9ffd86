// The handlers that are paused on all workers, according to the commands on the control topic.
import type { LRUCache } from 'lru-cache';
import { countedCache } from '../../core/base/bounded.js';
import { isSameSubscription } from './handler-identity.js';
import type { OperatorCommand, HandlerIdentity } from './report-types.js';

/** Any producer of the control topic chooses the sizes, so the limit is on characters: about 10,000 ordinary pauses. */
const MAX_TOTAL_LENGTH = 2_000_000;
const MAX_REMEMBERED_COMMANDS = 10_000;

export interface AllWorkersPause extends HandlerIdentity {
  /** The id of its command. */
  readonly id: string;
  readonly atMs: number;
  readonly reason: string | undefined;
}

export class PauseState {
  readonly #isOwn: (identity: HandlerIdentity) => boolean;
  /** Oldest first. */
  readonly #lengthByPause: Map<AllWorkersPause, number> = new Map();
  readonly #appliedCommands: LRUCache<string, true> = countedCache(MAX_REMEMBERED_COMMANDS);
  #totalLength = 0;

  /** @param isOwn selects the pauses that are evicted last. */
  constructor(isOwn: (identity: HandlerIdentity) => boolean = () => false) {
    this.#isOwn = isOwn;
  }

  /** @returns false for a second copy of a command, which changes nothing. */
  apply(command: OperatorCommand): boolean {
    if (this.hasApplied(command)) return false;
    this.#appliedCommands.set(commandKey(command), true);
    if (command.action === 'resume') this.#removeWhere((pause) => isSameSubscription(pause, command));
    if (command.action === 'pause') {
      const { id, handler, subscription, sources, atMs, reason } = command;
      this.#add({ id, handler, subscription, sources, atMs, reason });
    }
    return true;
  }

  hasApplied(command: OperatorCommand): boolean {
    return this.#appliedCommands.has(commandKey(command));
  }

  /** Call it before the topic is read from its start, so that all its commands apply again in their order. */
  beginReplay(): void {
    this.#appliedCommands.clear();
  }

  findPause(identity: HandlerIdentity): AllWorkersPause | undefined {
    return this.list().findLast((pause) => isSameSubscription(pause, identity));
  }

  list(): AllWorkersPause[] {
    return [...this.#lengthByPause.keys()];
  }

  #add(pause: AllWorkersPause): void {
    this.#removeWhere((old) => isSameSubscription(old, pause) && String(old.sources) === String(pause.sources));
    const { length } = JSON.stringify(pause);
    this.#lengthByPause.set(pause, length);
    this.#totalLength += length;
    if (this.#totalLength <= MAX_TOTAL_LENGTH) return;
    this.#removeWhere((old) => this.#totalLength > MAX_TOTAL_LENGTH && !this.#isOwn(old));
    this.#removeWhere(() => this.#totalLength > MAX_TOTAL_LENGTH);
  }

  #removeWhere(shouldRemove: (pause: AllWorkersPause) => boolean): void {
    for (const [pause, length] of this.#lengthByPause) {
      if (!shouldRemove(pause)) continue;
      this.#lengthByPause.delete(pause);
      this.#totalLength -= length;
    }
  }
}

/** A script that writes its own commands may reuse an id. */
function commandKey({ id, atMs, action }: OperatorCommand): string {
  return `${action} ${atMs} ${id}`;
}
