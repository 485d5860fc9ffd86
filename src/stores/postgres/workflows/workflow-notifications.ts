// Tells waiting callers in other processes about workflows, with LISTEN and NOTIFY. Polling covers every lost report.
//
// PostgreSQL serializes the commits of transactions that notify, so a notification follows the write in a transaction of
// its own, which flushes nothing. Listeners share an advisory lock, from which a sender learns whether anybody waits.
import { hash } from 'node:crypto';
import { seconds } from '../../../core/base/options.js';
import { PollingLoop } from '../../../core/base/async/timers.js';
import type { ChangeChannel } from '../../../ports/workflow/workflow-changes.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { MAX_PAYLOAD_BYTES, type ChannelSubscription, type NotificationListener } from './notification-listener.js';
import { HEARTBEAT_INTERVAL_MS } from '../database/postgres-connection.js';
import type { PostgresRow } from '../database/postgres-client.js';
import type { PostgresDatabase } from '../database/postgres-database.js';
import { quoteIdentifier } from '../database/postgres-migrations.js';
import type { TrailingNotification } from '../database/prepared-statements.js';
import { toWorkflowIndexKey } from './workflow-rows.js';

const MAX_UNSENT_PAYLOADS = 100;
/** A sender that finds no listener sends nothing for this long. */
const SILENCE_MS = seconds(1);
/** The subscription ends after this long without a waiting caller. */
const LISTEN_IDLE_MS = seconds(30);
const NOTIFY_SQL = `SELECT pg_notify($1, payload) FROM unnest($2::text[]) payload
  WHERE (SELECT NOT pg_try_advisory_xact_lock($3::bigint))`;

type Report = readonly [name: string, id: string, ended: boolean];
/** Returns whether a caller waits for the workflow. */
type OnReport = (key: WorkflowKey, ended: boolean) => boolean;

export class WorkflowNotifications implements ChangeChannel {
  readonly #database: PostgresDatabase;
  readonly #onReport: OnReport;
  readonly #listener: NotificationListener;
  readonly #subscription: ChannelSubscription;
  readonly #lock: string;
  readonly #notifyIfEndedSql: string;
  readonly #upkeep: PollingLoop;
  readonly #unsent: { readonly reports: string[]; bytes: number }[] = [];
  #isSending = false;
  #silentUntilMs = -Infinity;
  #neededMs = -Infinity;
  #isOpen = false;

  constructor(database: PostgresDatabase, schema: string, listener: NotificationListener, onReport: OnReport) {
    const digest = hash('sha256', `pulsework workflow changes of ${schema}`, 'buffer');
    this.#database = database;
    this.#onReport = onReport;
    this.#listener = listener;
    this.#lock = String(digest.readBigInt64BE());
    // A write that has lost its lease ends nothing.
    this.#notifyIfEndedSql = `${NOTIFY_SQL}
      AND (SELECT ended_ms FROM ${quoteIdentifier(schema)}.workflow WHERE key = $4) IS NOT NULL`;
    this.#subscription = {
      channel: `pulsework_${digest.toString('hex', 0, 16)}`,
      lockSql: `SELECT pg_advisory_lock_shared('${this.#lock}'::bigint)`,
      unlockSql: `SELECT pg_advisory_unlock_shared('${this.#lock}'::bigint)`,
      onPayload: (reports) => this.#receive(reports as Report[]),
    };
    this.#upkeep = new PollingLoop(database.clock, HEARTBEAT_INTERVAL_MS, () => this.#stopIfIdle());
  }

  get isListening(): boolean {
    return this.#listener.isListening(this.#subscription);
  }

  open(): void {
    this.#isOpen = true;
  }

  close(): void {
    this.#isOpen = false;
    this.#stopListening();
  }

  keepListening(): void {
    this.#neededMs = this.#database.clock.elapsedMs();
    if (!this.#database.mayListen) return this.#stopListening();
    if (this.#upkeep.isRunning || !this.#isOpen) return;
    this.#upkeep.start();
    this.#listener.add(this.#subscription);
  }

  /**
   * Reports the end of a workflow, if possible in the round trip of its write.
   * @param write returns no row if it has changed nothing
   */
  async runEnd(
    key: WorkflowKey,
    write: (notification: TrailingNotification | undefined) => Promise<readonly PostgresRow[]>,
  ): Promise<readonly PostgresRow[]> {
    let wasHeard: boolean | undefined;
    // A running statement may be blocked, and the next one takes all reports that have piled up.
    const report = this.#isSending ? undefined : this.#toSendableReport(key, true);
    const rows = await write(
      report === undefined
        ? undefined
        : {
            text: this.#notifyIfEndedSql,
            values: [this.#subscription.channel, [`[${report}]`], this.#lock, toWorkflowIndexKey(key)],
            onSent: (hasRows) => (wasHeard = hasRows),
          },
    );
    if (rows.length > 0 && wasHeard === undefined) this.send(key, true);
    if (rows.length > 0 && wasHeard === false) this.#fallSilent();
    return rows;
  }

  send(key: WorkflowKey, ended: boolean): void {
    const report = this.#toSendableReport(key, ended);
    if (report === undefined || this.#unsent.length >= MAX_UNSENT_PAYLOADS) return;
    const bytes = Buffer.byteLength(report) + 1;
    let last = this.#unsent.at(-1);
    if (last === undefined || last.bytes + bytes > MAX_PAYLOAD_BYTES) {
      this.#unsent.push((last = { reports: [], bytes: 0 }));
    }
    last.reports.push(report);
    last.bytes += bytes;
    if (!this.#isSending) void this.#sendAll();
  }

  #toSendableReport({ name, id }: WorkflowKey, ended: boolean): string | undefined {
    if (this.#database.clock.elapsedMs() < this.#silentUntilMs) return undefined;
    const report = JSON.stringify([name, id, ended] satisfies Report);
    return Buffer.byteLength(report) < MAX_PAYLOAD_BYTES ? report : undefined;
  }

  #fallSilent(): void {
    this.#silentUntilMs = this.#database.clock.elapsedMs() + SILENCE_MS;
  }

  async #sendAll(): Promise<void> {
    this.#isSending = true;
    // The other writes of the same group end in this turn.
    await Promise.resolve();
    while (this.#unsent.length > 0 && this.#isOpen) {
      const values = [
        this.#subscription.channel,
        this.#unsent.splice(0).map(({ reports }) => `[${reports.join()}]`),
        this.#lock,
      ];
      const sent = await this.#database.preparedQuery('notifying callers', NOTIFY_SQL, values).catch(() => undefined);
      if (sent === undefined || sent.rows.length === 0) this.#fallSilent();
    }
    this.#isSending = false;
  }

  #receive(reports: readonly Report[]): void {
    for (const [name, id, ended] of reports) {
      if (this.#onReport({ name, id }, ended)) this.#neededMs = this.#database.clock.elapsedMs();
    }
  }

  /** After a failure, the next waiting caller subscribes again. */
  #stopIfIdle(): void {
    if (!this.isListening || this.#database.clock.elapsedMs() - this.#neededMs > LISTEN_IDLE_MS) this.#stopListening();
  }

  #stopListening(): void {
    this.#upkeep.stop();
    this.#listener.remove(this.#subscription);
  }
}
