// Implements `flow.race`: stops the waits and scopes that lose, and opens a wait again when the code returns to it.
import { toError } from '../../core/base/errors.js';
import type { PromiseScope } from '../../ports/nondeterminism-detector.js';
import { CancellationScope } from './cancellation-scope.js';
import { Command } from './command.js';
import type { CancellationScopes } from './scopes.js';

export interface RaceHost {
  readonly promises: PromiseScope;
  readonly scopes: CancellationScopes;
  /** Whether a wait of this run has lost a race. Until then, an await has nothing to reopen. */
  hasLostWaits: boolean;
  reopen(wait: Command): void;
}

/** The waits, scopes and other flow promises that a flow promise needs. A decided race needs none. */
const PARTS_BY_PROMISE = new WeakMap<object, readonly unknown[]>();

export function linkToParts<T extends Promise<unknown>>(host: RaceHost, parts: readonly unknown[], promise: T): T {
  PARTS_BY_PROMISE.set(promise, parts);
  reopenOnAwait(host, promise);
  return promise;
}

function reopenOnAwait(host: RaceHost, promise: Promise<unknown>): void {
  host.promises.onAwait(promise, () => {
    if (!host.hasLostWaits) return;
    for (const part of allPartsOf(promise)) if (part instanceof Command && part.hasLostRace) host.reopen(part);
  });
}

/** Depth first, which is the order in which losing scopes are cancelled. */
function* allPartsOf(promise: unknown): Generator {
  for (const pending = [promise]; pending.length > 0;) {
    const next = pending.pop();
    yield next;
    for (const part of PARTS_BY_PROMISE.get(next as object)?.toReversed() ?? []) pending.push(part);
  }
}

export function race(host: RaceHost, entries: Readonly<Record<string, PromiseLike<unknown>>>): Promise<unknown> {
  const undecided = Object.values(entries);
  const decide = (settle: () => void): void => {
    for (const promise of undecided.splice(0)) stopLoser(host, promise);
    settle();
  };
  const create = (): Promise<unknown> =>
    new Promise((resolve, reject) => {
      for (const [winner, promise] of Object.entries(entries)) {
        promise.then(
          (value) => decide(() => resolve({ winner, value })),
          (error: unknown) => decide(() => reject(toError(error))),
        );
      }
    });
  return linkToParts(host, undecided, host.promises.race(undecided, create));
}

function stopLoser(host: RaceHost, promise: PromiseLike<unknown>): void {
  for (const operation of allPartsOf(promise)) {
    if (operation instanceof CancellationScope) host.scopes.cancel(operation);
    else if (operation instanceof Command && operation.state === 'open') {
      operation.state = 'withdrawn';
      operation.hasLostRace = true;
      host.hasLostWaits = true;
      ignoreCatchCalls(host, promise as Promise<unknown>);
    }
  }
}

/** Code that only silences a loser does not wait for it, so that wait must not consume the next signal. */
function ignoreCatchCalls(host: RaceHost, loser: Promise<unknown>): void {
  const value = (onRejected: (error: unknown) => unknown): Promise<unknown> => {
    host.promises.onAwait(loser, () => undefined);
    const caught = loser.then(undefined, onRejected);
    reopenOnAwait(host, loser);
    return linkToParts(host, [loser], caught);
  };
  Reflect.defineProperty(loser, 'catch', { value, configurable: true });
}
