// Acquires leadership of an outbox, then claims, publishes and deletes its rows. Any store error ends the leadership,
// and the relay restarts from the table's state.
import { exponentialBackoff } from '../../core/outcome/backoff.js';
import { PulseworkError, toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { outboxBytes } from '../../core/records/outbox-size.js';
import type { Clock, Timer } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import type { OutboxLead, OutboxStore, OutboxSummary } from '../../ports/outbox-store.js';
import type { OutboxHealth } from '../../ports/runtime-view.js';
import { StallSlot } from '../../ports/stall-slot.js';
import { outboxObservers } from '../effects/outbox-observers.js';
import type { TelemetryHost } from '../hooks/telemetry-host.js';
import { OutboxLanes } from './outbox-lanes.js';
import { OutboxSender, type OutboxSenderParts } from './outbox-sender.js';

/** The interval for polling the table and for trying to become leader. A leadership lease needs at least 3 s. */
const POLL_MS = 1_000;
/** Maximum number of rows that one claim locks. */
const CLAIM_LIMIT = 512;
/** The summary reported by a standby. */
const EMPTY_SUMMARY: OutboxSummary = { waiting: 0, oldestMs: undefined, refused: 0 };
/** Backoff after a store error. */
const backoff = exponentialBackoff({ minMs: 200, maxMs: seconds(10), jitter: 'equal' });

export interface OutboxRelayParts extends OutboxSenderParts {
  readonly telemetry: TelemetryHost;
  readonly store: OutboxStore;
  readonly clock: Clock;
  readonly logger: Logger;
  readonly random: () => number;
}

export class OutboxRelay {
  readonly #parts: OutboxRelayParts;
  readonly #storeStall: StallSlot;
  #running: Promise<void> | undefined;
  #draining = false;
  /** Whether the loop was woken since it last slept. */
  #woken = false;
  #wait: { readonly timer: Timer; readonly end: () => void } | undefined;
  #role: OutboxHealth['role'] = 'standby';
  #reason: string | undefined;
  #relayed = 0;
  #lanes: OutboxLanes | undefined;
  #summary = EMPTY_SUMMARY;

  constructor(parts: OutboxRelayParts) {
    this.#parts = parts;
    this.#storeStall = new StallSlot(parts.calls.stalls, { kind: 'storage' });
    const { store, logger, telemetry } = parts;
    outboxObservers.set(store, {
      logger,
      activeContext: () => telemetry.contain('contextOf', () => telemetry.workflowHooks.contextOf?.({})),
    });
  }

  start(): void {
    this.#running ??= this.#run();
  }

  health(): OutboxHealth {
    const { store, clock } = this.#parts;
    const { waiting, oldestMs, refused } = this.#summary;
    return {
      store: store.name,
      role: this.#role,
      reason: this.#reason ?? this.#lanes?.failure,
      relayed: this.#relayed,
      claimed: this.#lanes?.size ?? 0,
      waiting,
      refused,
      oldestMs: oldestMs === undefined ? undefined : Math.max(0, clock.now() - oldestMs),
    };
  }

  /** Stops claiming, finishes publishes in flight and releases leadership. The next leader sends the rest. */
  async drain(): Promise<void> {
    this.#draining = true;
    this.#wake();
    await this.#running;
  }

  async #run(): Promise<void> {
    let failures = 0;
    while (!this.#draining) {
      try {
        const lead = await this.#lead();
        if (lead !== undefined) await this.#relay(lead, () => (failures = 0));
        else if (this.#setRole('standby')) this.#parts.logger.info('another process relays the outbox', this.#fields);
        this.#storeStall.clear();
        await this.#sleep(POLL_MS);
      } catch (error) {
        this.#storeStall.set(toError(error));
        this.#setRole('failing', toError(error));
        const againInMs = backoff(failures++, this.#parts.random);
        const isExpected = error instanceof PulseworkError && error.code === 'OUTBOX_LEAD_LOST';
        this.#parts.logger[isExpected ? 'warn' : 'error']('outbox relay failed; retrying', {
          ...this.#fields,
          error: toError(error),
          againInMs,
        });
        await this.#sleep(againInMs);
      }
    }
  }

  async #lead(): Promise<OutboxLead | undefined> {
    const { store } = this.#parts;
    let late: Promise<OutboxLead | undefined> | undefined;
    try {
      return await this.#call('becoming the leader of the outbox', () => (late = store.lead()));
    } catch (error) {
      // Release leadership that is granted after the timeout.
      void late?.then((lead) => lead?.end()).catch(() => undefined);
      throw error;
    }
  }

  async #relay(lead: OutboxLead, onProgress: () => void): Promise<void> {
    const sender = new OutboxSender(lead.outboxId, this.#parts);
    const lanes = new OutboxLanes({ ...this.#parts, sender, wake: () => this.#wake() });
    this.#lanes = lanes;
    const startedMs = this.#parts.clock.now();
    let hasNewRows = true;
    let skippedTopics: readonly string[] = [];
    lead.onNews(() => {
      hasNewRows = true;
      this.#wake();
    });
    try {
      lanes.add(await this.#call('reading the outbox', () => lead.claimed()));
      if (this.#setRole('leading'))
        this.#parts.logger.info('this process now relays the outbox', { ...this.#fields, claimed: lanes.size });
      for (let polled = -Infinity; !this.#draining;) {
        await this.#storeResults(lead, lanes);
        const isDue = this.#parts.clock.now() - polled >= POLL_MS;
        if (isDue) {
          this.#summary = await this.#call('reading the outbox', () => lead.summary());
          polled = this.#parts.clock.now();
        }
        if (isDue || hasNewRows || skippedTopics.some((topic) => !lanes.isFull(topic))) {
          hasNewRows = false;
          skippedTopics = lanes.fullTopics;
          // A commit during the claim also sets `hasNewRows`.
          if (await this.#claim(lead, lanes, skippedTopics)) hasNewRows = true;
        }
        onProgress();
        // The first round proves little: on a full disk, reading works and deleting fails.
        if (polled - startedMs >= POLL_MS) this.#storeStall.clear();
        if (!hasNewRows) await this.#sleep(polled + POLL_MS - this.#parts.clock.now());
      }
    } finally {
      await this.#end(lead, lanes, sender);
    }
  }

  /** @returns whether there may be more. */
  async #claim(lead: OutboxLead, lanes: OutboxLanes, exceptTopics: readonly string[]): Promise<boolean> {
    const options = { limit: CLAIM_LIMIT, maxBytes: lanes.claimBytes, exceptTopics, nowMs: this.#parts.clock.now() };
    const rows = await this.#call('claiming outbox messages', () => lead.claim(options));
    lanes.add(rows);
    return rows.length === CLAIM_LIMIT || rows.reduce((sum, row) => sum + outboxBytes(row), 0) >= options.maxBytes;
  }

  /** Stores publish results. Must not overlap a claim, which could take rows behind a rejected row. */
  async #storeResults(lead: OutboxLead, lanes: OutboxLanes): Promise<void> {
    const ids = lanes.takePublished();
    this.#relayed += ids.length;
    if (ids.length > 0) await this.#call('deleting published outbox messages', () => lead.delete(ids));
    for (const rejection of lanes.takeRejections()) {
      const details = { reason: rejection.reason, nowMs: this.#parts.clock.now() };
      await this.#call('recording a rejected outbox message', () => lead.refuse(rejection.row.id, details));
      rejection.markStored();
    }
  }

  /** Waits for publishes in flight before releasing leadership. */
  async #end(lead: OutboxLead, lanes: OutboxLanes, sender: OutboxSender): Promise<void> {
    await lanes.stop();
    // What cannot be deleted now is published again by the next leader.
    await this.#storeResults(lead, lanes).catch(() => undefined);
    await sender.close();
    // Called directly, so that it also happens after the runtime has closed.
    const ended = lead.end();
    await this.#call('releasing outbox leadership', () => ended).catch(() => undefined);
    this.#lanes = undefined;
    // Only the leader has a current summary.
    this.#summary = EMPTY_SUMMARY;
  }

  #call<T>(what: string, call: () => Promise<T>): Promise<T> {
    return this.#parts.calls.run(what, call, `the outbox store ${this.#parts.store.name}`);
  }

  #wake(): void {
    this.#woken = true;
    this.#wait?.timer.cancel();
    this.#wait?.end();
  }

  /** Sleeps until woken, for at most `limitMs`. */
  async #sleep(limitMs: number): Promise<void> {
    if (!this.#woken && !this.#draining)
      await new Promise<void>((end) => {
        this.#wait = { timer: this.#parts.clock.setTimer(Math.max(0, limitMs), end), end };
      });
    this.#wait = undefined;
    this.#woken = false;
  }

  /** @returns whether the role changed. */
  #setRole(role: OutboxHealth['role'], reason?: Error): boolean {
    const isNew = this.#role !== role || !this.#hasReportedRole;
    this.#role = role;
    this.#reason = reason?.message;
    this.#hasReportedRole = true;
    return isNew;
  }

  /** Makes the initial role count as a change. */
  #hasReportedRole = false;

  get #fields(): { readonly store: string } {
    return { store: this.#parts.store.name };
  }
}
