// The engine's only access to the workflow store. Other folders call these named operations, and this folder knows how
// each thing is stored: `record-kinds.ts` lists the internal records, and `inbox-item.ts` the internal events.
import { PulseworkError, type ErrorCode } from '../../core/base/errors.js';
import type { WorkflowCodec } from '../../core/formats/workflow-codec.js';
import type { Clock } from '../../ports/clock.js';
import { BuiltInTraits, type StoreTraits } from '../../ports/store-traits.js';
import type { WorkflowStore } from '../../ports/workflow/workflow-store.js';
import { BufferedSignals } from './events/buffered-signals.js';
import { CallbackKeys } from './internal/callback-keys.js';
import { Controllers } from './internal/controllers.js';
import { withPayloadCodec } from './encoded-store.js';
import { ForkLinks } from './internal/fork-links.js';
import { maxInboxBytesFor } from './runs/history-limits.js';
import { Inboxes } from './events/inboxes.js';
import { Leases } from './runs/leases.js';
import { LimiterPageRecords } from './internal/limiter-page-records.js';
import { Outbox } from './outbox.js';
import { Permits } from './internal/permits.js';
import type { PlainDataWarning } from './plain-data-warning.js';
import { PurgedStarts } from './internal/purged-starts.js';
import { Queries } from './internal/queries.js';
import { Receipts } from './internal/receipts.js';
import { RECORD_KINDS, type ControllerKind } from './internal/record-kinds.js';
import { RunNotes } from './internal/run-notes.js';
import { Runs } from './runs/runs.js';
import { ScheduleConfigs } from './internal/schedule-configs.js';
import { SeedSecrets } from './internal/seed-secrets.js';
import { SharedList, type SharedListKind } from './internal/shared-list.js';
import { SnapshotCache } from './snapshot-cache.js';
import { StoreCalls, type CallPolicy } from './store-calls.js';
import { Streams } from './runs/streams.js';
import { Tombstones } from './internal/tombstones.js';
import { TypeNamespaces } from './internal/type-namespaces.js';
import { TypePauses } from './internal/type-pauses.js';
import { WaitingStarts } from './internal/waiting-starts.js';

/** Errors that no single call can cause. */
const OUTAGE_CODES: readonly ErrorCode[] = ['STORE_FULL', 'STORE_NOT_WRITABLE', 'ALREADY_CLOSED'];

export interface RecordsOptions {
  readonly clock: Pick<Clock, 'now'>;
  /** Applies to every call. @default calls have no timeout */
  readonly policy?: CallPolicy | undefined;
  readonly codec?: WorkflowCodec | undefined;
  readonly plainDataWarning?: PlainDataWarning | undefined;
  /** `runs.read` rejects a larger history or inbox, and a quarter of this size caches repeated reads. @default no limit or cache */
  readonly maxJournalBytes?: number | undefined;
}

export class WorkflowRecords {
  /** The caller opens the store. */
  static of(plain: WorkflowStore, options: RecordsOptions): WorkflowRecords {
    const { clock, policy = (_, attempt) => attempt(), codec, plainDataWarning, maxJournalBytes } = options;
    const snapshots =
      maxJournalBytes === undefined
        ? plain
        : new SnapshotCache(plain, maxJournalBytes / 4, maxInboxBytesFor(maxJournalBytes));
    const store = withPayloadCodec(plain, codec, plainDataWarning, maxJournalBytes, snapshots);
    const connection = { store, plain, snapshots, traits: BuiltInTraits.of(plain), now: () => clock.now() };
    return new WorkflowRecords(plain, new StoreCalls(connection, policy));
  }

  /**
   * The same operations without the policies that `through` has added. A worker reports no stall for these, so use them
   * where no workflow waits for the call, or where a caller receives the error.
   */
  readonly quiet: WorkflowRecords;
  readonly #store: WorkflowStore;
  readonly #calls: StoreCalls;

  private constructor(store: WorkflowStore, calls: StoreCalls, quiet?: WorkflowRecords) {
    this.#store = store;
    this.#calls = calls;
    this.quiet = quiet ?? this;
  }

  /** Returns the same operations, with each call passed through one more policy. */
  through(policy: CallPolicy): WorkflowRecords {
    return new WorkflowRecords(this.#store, this.#calls.through(policy), this.quiet);
  }

  get storeName(): string {
    return this.#store.name;
  }

  get claimsDue(): boolean {
    return this.#store.claimsDue === true;
  }

  get traits(): StoreTraits {
    return this.#calls.traits;
  }

  get runs(): Runs {
    return new Runs(this.#calls);
  }

  get inboxes(): Inboxes {
    return new Inboxes(this.#calls);
  }

  get bufferedSignals(): BufferedSignals {
    return new BufferedSignals(this.#calls);
  }

  purgedStarts(workflow: string): PurgedStarts {
    return new PurgedStarts(this.#calls, workflow);
  }

  get leases(): Leases {
    return new Leases(this.#calls);
  }

  get outbox(): Outbox {
    return new Outbox(this.#calls);
  }

  get streams(): Streams {
    return new Streams(this.#calls);
  }

  get waitingStarts(): WaitingStarts {
    return new WaitingStarts(this.#calls);
  }

  get forkLinks(): ForkLinks {
    return new ForkLinks(this.#calls);
  }

  get runNotes(): RunNotes {
    return new RunNotes(this.#calls);
  }

  get permits(): Permits {
    return new Permits(this.#calls);
  }

  get limiterPages(): LimiterPageRecords {
    return new LimiterPageRecords(this.#calls);
  }

  get callbackKeys(): CallbackKeys {
    return new CallbackKeys(this.#calls);
  }

  get queries(): Queries {
    return new Queries(this.#calls);
  }

  get receipts(): Receipts {
    return new Receipts(this.#calls);
  }

  get scheduleConfigs(): ScheduleConfigs {
    return new ScheduleConfigs(this.#calls);
  }

  get seedSecrets(): SeedSecrets {
    return new SeedSecrets(this.#calls);
  }

  get tombstones(): Tombstones {
    return new Tombstones(this.#calls);
  }

  namespacesOf(workflow: string): TypeNamespaces {
    return new TypeNamespaces(this.#calls, workflow);
  }

  get typePauses(): TypePauses {
    return new TypePauses(this.#calls);
  }

  /** The feature that owns the kind names the types, once. */
  controllers<State, Command>(kind: ControllerKind): Controllers<State, Command> {
    return new Controllers(this.#calls, kind);
  }

  /** The feature that owns the kind names the type, once. */
  sharedList<Entry>(kind: SharedListKind, workflow: string): SharedList<Entry> {
    return new SharedList(this.#calls, kind, workflow);
  }

  /** Tells an outage from a call that the store rejects, by writing a signal that expires at once. */
  async isOutage(error: unknown, newId: () => string): Promise<boolean> {
    if (error instanceof PulseworkError && OUTAGE_CODES.includes(error.code)) return true;
    const key = { name: RECORD_KINDS.probe.prefix, id: 'probe' };
    const probe = { kind: 'signal', name: 'probe', eventId: newId() } as const;
    try {
      await this.quiet.#calls.write('probing the workflow store', ({ store, now }) =>
        store.append(key, probe, { nowMs: now(), keepMs: 0 }),
      );
      return false;
    } catch {
      return true;
    }
  }

  close(): Promise<void> {
    return this.quiet.#calls.write('closing the workflow store', ({ store }) => store.close());
  }
}
