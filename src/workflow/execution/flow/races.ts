// Implements `flow.race`: stops the waits and scopes that lose, and opens a wait again when the code returns to it.
import { toError } from '../../../core/base/errors.js';
import type { PromiseScope } from '../../../ports/workflow/nondeterminism-detector.js';
import { lostRaceTooLateError, workflowCancelledError } from '../../define/workflow-errors.js';
import type { Cancellation } from '../cancellation.js';
import { CancellationScope } from '../cancellation-scope.js';
import { Command } from '../command.js';
import { SleepCommand } from '../commands/waits.js';
import type { PointOfNoReturn } from '../sagas/point-of-no-return.js';
import type { CancellationScopes } from './scopes.js';

export interface RaceHost {
  readonly promises: PromiseScope;
  readonly scopes: CancellationScopes;
  /** Whether a wait of this run has lost a race. Until then, an await has nothing to reopen. */
  hasLostWaits: boolean;
  readonly settler: { readonly pointOfNoReturn: PointOfNoReturn };
  readonly cancellation: Pick<Cancellation, 'requestCount' | 'isPendingDelivery'>;
  reopen(wait: Command): void;
  fail(error: Error, cause: Command | undefined): void;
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
  const scope = host.scopes.current;
  const create = (): Promise<unknown> =>
    new Promise((resolve, reject) => {
      const decide = (winning: PromiseLike<unknown>, settle: () => void): void => {
        if (undecided.length === 0) return;
        const losingScopes = undecided.splice(0).flatMap((promise) => stopLoser(host, promise));
        let findMissedStop: (() => Error | undefined) | undefined;
        // The code would take the work of a losing scope for undone, and might do it again.
        const isWaiting = host.settler.pointOfNoReturn.whenDecided(losingScopes, (isPassed) => {
          const error = isPassed ? failForLostRace(host, winning) : findMissedStop?.();
          return error === undefined ? settle() : reject(error);
        });
        if (isWaiting) findMissedStop = watchStops(host, scope);
      };
      for (const [winner, promise] of Object.entries(entries)) {
        promise.then(
          (value) => decide(promise, () => resolve({ winner, value })),
          (error: unknown) => decide(promise, () => reject(toError(error))),
        );
      }
    });
  return linkToParts(host, undecided, host.promises.race(undecided, create));
}

/**
 * While a race waits for its losers, no operation that the code awaits can receive a stop.
 * @returns a function that gives the error of a stop which has reached `scope` since this call
 */
function watchStops({ cancellation }: RaceHost, scope: CancellationScope | undefined): () => Error | undefined {
  const seenCount = cancellation.requestCount - (cancellation.isPendingDelivery ? 1 : 0);
  const unstopped: CancellationScope[] = [];
  for (let each = scope; each?.reaches(scope) === true; each = each.parent) {
    if (each.reason === undefined || each.undelivered !== undefined) unstopped.push(each);
  }
  return () => {
    const isCancelled = cancellation.requestCount > seenCount && scope?.isWithinCleanup !== true;
    return isCancelled ? workflowCancelledError() : unstopped.findLast(({ reason }) => reason !== undefined)?.reason;
  };
}

/** A retry starts a timer that has won again, so that the scope can finish. */
function failForLostRace(host: RaceHost, winning: PromiseLike<unknown>): Error {
  const error = lostRaceTooLateError();
  const timer = allPartsOf(winning).find((part) => part instanceof SleepCommand && part.state === 'settled');
  host.fail(error, timer as Command | undefined);
  return error;
}

/** @returns the scopes that have yet to end */
function stopLoser(host: RaceHost, promise: PromiseLike<unknown>): readonly CancellationScope[] {
  const unfinished: CancellationScope[] = [];
  for (const operation of allPartsOf(promise)) {
    if (operation instanceof CancellationScope) {
      if (operation.phase === 'running' || operation.phase === 'failing') unfinished.push(operation);
      host.scopes.cancel(operation);
    } else if (operation instanceof Command && operation.state === 'open') {
      operation.loseRace();
      host.hasLostWaits = true;
      ignoreCatchCalls(host, promise as Promise<unknown>);
    }
  }
  return unfinished;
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
