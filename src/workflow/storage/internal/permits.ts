// A permit is an event that stays unconsumed in its workflow's inbox, so it survives `continueAsNew` and ends with the
// workflow. A later event for the same limiter can revoke it.
import { ENGINE_SIGNAL_NAMES } from '../../../core/formats/engine-signals.js';
import { ignoreUnreadableData } from '../../../core/formats/workflow-codec.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import type {
  LeaseRequest,
  WorkflowEvent,
  WorkflowKey,
  WorkflowRecord,
  WorkflowStore,
} from '../../../ports/workflow/workflow-store.js';
import { decodeEvent, itemsOfKind, type PermitGrant } from '../events/inbox-item.js';
import type { AppendAnswer } from '../events/inboxes.js';
import { createStepOfferEvent, type StepOffer } from '../events/step-offers.js';
import type { StoreCalls } from '../store-calls.js';
import { createRecordWrite } from '../stored-records.js';

export type PermitEvent = PermitGrant & { readonly atMs: number };

export class Permits {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Returns the grants and revocations in order, or undefined if this process cannot decode the inbox. */
  read(key: WorkflowKey): Promise<readonly PermitEvent[] | undefined> {
    return this.#calls.read('reading workflow events', ({ store }) => readPermitEvents(store, key));
  }

  grant(key: WorkflowKey, grant: PermitGrant, ticket: string, round: number | undefined): Promise<AppendAnswer> {
    return this.#append(key, createPermitGrantEvent(grant, ticket, round));
  }

  offer(key: WorkflowKey, offer: StepOffer): Promise<AppendAnswer> {
    return this.#append(key, createStepOfferEvent(offer));
  }

  #append(key: WorkflowKey, event: WorkflowEvent): Promise<AppendAnswer> {
    return this.#calls.write('granting a workflow permit', ({ store, now }) =>
      store.append(key, event, { nowMs: now(), keepMs: 0 }),
    );
  }

  /**
   * Makes a workflow ask for a permit again before it goes on. The lease proves that it is not running.
   * @returns false if another worker holds the lease
   */
  revoke(
    { name, id, wakeMs }: WorkflowRecord,
    limiter: string,
    { owner, leaseMs }: Pick<LeaseRequest, 'owner' | 'leaseMs'>,
  ): Promise<boolean> {
    const key = { name, id };
    return this.#calls.write('revoking a workflow permit', async ({ store, plain, now }) => {
      const events = await readPermitEvents(store, key);
      const nowMs = now();
      const held = events && (await plain.acquire(key, { owner, leaseMs, nowMs, maxJournalBytes: 0 }));
      if (events === undefined || held === undefined || hasEnded(held.record.status)) return false;
      const grant = { limiter, isTimed: false, isRevoked: true } as const;
      const event = createPermitGrantEvent(grant, permitRunIdOf(held.record), roundOf(events));
      await store.append(key, event, { nowMs, keepMs: 0 });
      const { status, waits, error } = held.record;
      // The workflow stays overdue, which alerts rely on.
      const release = { seen: Number.MAX_SAFE_INTEGER, wakeMs: Math.min(nowMs, wakeMs ?? Infinity) };
      await plain.write(key, createRecordWrite(held, nowMs, { change: { status, waits, error }, release }));
      return true;
    });
  }
}

/** @param events the permit events of an inbox, in order */
export function heldPermits<T extends PermitGrant>(events: readonly T[]): readonly T[] {
  return [...new Map(events.map((event) => [event.limiter, event])).values()].filter(({ isRevoked }) => !isRevoked);
}

/** Part of event ids, because the store drops an id that it has seen. */
export function roundOf(events: readonly PermitGrant[]): number | undefined {
  return events.filter(({ isRevoked }) => isRevoked).length || undefined;
}

/** Distinguishes a run from a retry, and from a later workflow with the same id. */
export function permitRunIdOf({ seed, run, runStartedMs }: WorkflowRecord): string {
  return `${seed}/${run}/${runStartedMs}`;
}

export function createPermitGrantEvent(grant: PermitGrant, ticket: string, round: number | undefined): WorkflowEvent {
  const occasion = `${grant.isRevoked === true ? '-revoked' : ''}${round ?? ''}`;
  return {
    kind: 'signal',
    name: ENGINE_SIGNAL_NAMES.permit,
    eventId: `${ENGINE_SIGNAL_NAMES.permit}/${grant.limiter}${occasion}/${ticket}`,
    payload: grant,
  };
}

async function readPermitEvents(store: WorkflowStore, key: WorkflowKey): Promise<readonly PermitEvent[] | undefined> {
  const inbox = await store.inbox(key, 0).catch(ignoreUnreadableData);
  return inbox?.flatMap((event) =>
    itemsOfKind([decodeEvent(event)], 'permit').map((item) => ({ ...item, atMs: event.atMs })),
  );
}
