// Decides which messages of a replay reach a trigger, and counts what they do to its workflows.
import { toDate } from '../../../../core/base/temporal.js';
import type { ReceivedMessage } from '../../../../core/message/message.js';
import { hasEnded } from '../../../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../../../ports/workflow/workflow-store.js';
import type { SuppressionCause } from '../../../../handlers/base/replay-marks.js';
import type { InboxMessage, StartEvent } from '../../../../workflow/events/event-message.js';
import { anyVersionPermitsIdReuse } from '../../../../workflow/intake/id-reuse/id-reuse.js';
import { messagesIn, storedEventId } from '../../../../workflow/storage/events/event-ids.js';
import type { ReplayOptions } from '../types.js';
import { findInputChanges } from './input-changes.js';
import { MAX_WORKFLOW_IDS, NewestStarts } from './newest-starts.js';
import { describeRisks } from './replacement-risks.js';
import { isStartedBy, type Trigger } from './triggers.js';
import { WorkflowTally, signalNamesIn, type StartEffect } from './workflow-tally.js';

export interface PlannedStart {
  readonly id: string;
  /** The run that has the id before the start. */
  readonly record: WorkflowRecord | undefined;
  readonly signals: readonly string[];
  readonly risks: readonly string[];
  /** That run began with another input. */
  readonly isOutdated: boolean;
  /** Its message has no other event, so the result of the message is the result of the start. */
  readonly isAlone: boolean;
}

export type Selection =
  | { readonly kind: 'deliver'; readonly starts: readonly PlannedStart[] }
  /** The options leave the message out. */
  | { readonly kind: 'omit'; readonly why?: Omission }
  /** The replay falls short of the request. */
  | { readonly kind: 'skip'; readonly reason: string };

type Omission = 'older-start' | 'same-input' | 'signal-of-other-run';

/** The fields of an input may be data, such as ids. */
const MAX_RISKS = 20;

export const DELIVER: Selection = { kind: 'deliver', starts: [] };

export class TriggerReplay {
  readonly trigger: Trigger;
  readonly tally: WorkflowTally = new WorkflowTally();
  readonly omitted: Record<Omission, number> = { 'older-start': 0, 'same-input': 0, 'signal-of-other-run': 0 };
  readonly replacedCountByRisk: Map<string, number> = new Map();
  /** Whether a start has another input than its run. */
  hasOutdatedRuns = false;
  /** Whether a message addresses a run that this replay id began. */
  hasOwnRuns = false;
  /** The unfinished runs that `replace` has cancelled, or would cancel. */
  cancelledCount = 0;
  oldestReplacedMs: number = Infinity;
  readonly #options: ReplayOptions;
  readonly #suffix: string;
  readonly #newest: NewestStarts = new NewestStarts();
  readonly #startedIds: Set<string> = new Set();
  #cancelledIds: ReadonlySet<string> = new Set();

  /** @param suffix ends the ids of this replay's events */
  constructor(trigger: Trigger, options: ReplayOptions, suffix: string) {
    this.trigger = trigger;
    this.#options = options;
    this.#suffix = suffix;
  }

  /** With `newest`, call this before `select`. */
  async findNewestStarts(messages: AsyncIterable<ReceivedMessage>): Promise<void> {
    for await (const message of messages) {
      for (const event of (await this.trigger.eventsOf(message)) ?? []) {
        if (event.kind === 'start') this.#newest.add(message, event);
      }
    }
  }

  /** Counts nothing, so it may be called twice for a message. @throws store errors */
  async select(message: ReceivedMessage): Promise<Selection> {
    const events = await this.trigger.eventsOf(message);
    if (this.#options.newest !== true) {
      const starts = events?.filter((event) => event.kind === 'start') ?? [];
      return {
        kind: 'deliver',
        starts: await Promise.all(starts.map((start) => this.#plan(start, events?.length === 1))),
      };
    }
    if (events === undefined) return { kind: 'skip', reason: 'the trigger cannot read' };
    if (events.length > 1) {
      return {
        kind: 'skip',
        reason: 'match several triggers, because "newest" (--newest) cannot replay part of a message',
      };
    }
    const [event] = events;
    if (event?.kind === 'signal' || event?.kind === 'cancel') return this.#selectSignal(message, event);
    return event?.kind === 'start' ? this.#selectStart(message, event) : { kind: 'omit' };
  }

  async #selectStart(message: ReceivedMessage, event: StartEvent): Promise<Selection> {
    if (!this.#newest.isNewest(message, event)) return { kind: 'omit', why: 'older-start' };
    const start = await this.#plan(event, true);
    if (start.record === undefined) return { kind: 'deliver', starts: [start] };
    if (!start.isOutdated) return { kind: 'omit', why: 'same-input' };
    if (start.record.createdMs > (toDate(this.#options.until)?.getTime() ?? Infinity)) {
      return {
        kind: 'skip',
        reason: 'would replace a run that began after "until" (--until), whose input may be newer',
      };
    }
    if (!this.#isOwn(start.record)) return { kind: 'deliver', starts: [start] };
    return { kind: 'skip', reason: 'would replace a run that this replay id began. Use a new replay id' };
  }

  /**
   * Whether a message only replaces a run that has not completed. The trigger dead-letters a start that finds such a
   * run ended, and a redrive of that letter finds the new run and starts no other.
   */
  supersedesDeadLetter([start]: readonly PlannedStart[]): boolean {
    if (start?.record === undefined || !start.isAlone || anyVersionPermitsIdReuse(this.trigger.versions)) return false;
    return start.record.status !== 'completed' && this.predict(start) === 'replaced';
  }

  noteCancelled(ids: ReadonlySet<string>): void {
    this.#cancelledIds = ids;
    this.cancelledCount = ids.size;
  }

  countOmission(why: Omission): void {
    this.omitted[why] += 1;
    if (why !== 'signal-of-other-run') this.tally.add('ignored');
  }

  /** Call before the message is delivered. @returns the function that counts the start */
  expect(start: PlannedStart): (fate: 'dry-run' | 'completed' | SuppressionCause) => void {
    const { id, record, signals, isOutdated, isAlone } = start;
    const expected = this.predict(start);
    if (this.#startedIds.size < MAX_WORKFLOW_IDS) this.#startedIds.add(id);
    this.hasOutdatedRuns ||= isOutdated;
    const begun = record === undefined ? 'started' : 'replaced';
    const completed = isAlone || expected === begun ? begun : 'ignored';
    const effects = { 'dry-run': expected, completed, recorded: 'ignored', 'unfinished-run': 'unfinished' } as const;
    return (fate) => {
      this.tally.add(effects[fate], record, signals);
      if (effects[fate] !== 'replaced' || record === undefined) return;
      for (const risk of start.risks) this.#countRisk(risk);
      this.oldestReplacedMs = Math.min(this.oldestReplacedMs, record.createdMs);
      if (fate === 'dry-run' && !hasEnded(record.status)) this.cancelledCount += 1;
    };
  }

  #countRisk(risk: string): void {
    const counts = this.replacedCountByRisk;
    if (counts.has(risk) || counts.size < MAX_RISKS) counts.set(risk, (counts.get(risk) ?? 0) + 1);
  }

  /** Call before `expect`. */
  predict({ id, record, isAlone }: PlannedStart): StartEffect {
    if (this.#startedIds.has(id)) return 'ignored';
    if (record === undefined) return 'started';
    if (this.#options.again !== true || this.#isOwn(record)) return 'ignored';
    if (hasEnded(record.status) || this.#options.replace === true) return 'replaced';
    return isAlone ? 'unfinished' : 'ignored';
  }

  async #plan(start: StartEvent, isAlone: boolean): Promise<PlannedStart> {
    const { id } = start;
    const history = await this.trigger.historyOf(id);
    if (history === undefined) return { id, record: undefined, signals: [], risks: [], isOutdated: false, isAlone };
    const { record } = history;
    this.hasOwnRuns ||= this.#isOwn(record);
    const changes = await findInputChanges(record, start, this.trigger.versions);
    const isOutdated = changes
      ? changes.length > 0
      : !isStartedBy(record, start) && this.#newest.haveInputsDiffered(start);
    const signals = signalNamesIn(history);
    return { id, record, signals, risks: describeRisks(history, this.#cancelledIds, changes), isOutdated, isAlone };
  }

  /** Only a run that this replay began lacks signals and cancellations, and only those from before its start. */
  async #selectSignal({ publishTimeMs }: ReceivedMessage, signal: InboxMessage): Promise<Selection> {
    // The run's earlier signals may have been passed over, so the next command sends all of them in order.
    if (this.#startedIds.has(signal.id)) return { kind: 'omit' };
    const history = await this.trigger.historyOf(signal.id);
    if (history === undefined || !this.#isOwn(history.record)) return { kind: 'omit', why: 'signal-of-other-run' };
    this.hasOwnRuns = true;
    const ids = ['', this.#suffix].map((suffix) => storedEventId({ ...signal, eventId: signal.eventId + suffix }));
    const isReceived = messagesIn(history).some(({ eventId }) => ids.includes(eventId));
    return isReceived || publishTimeMs > history.record.createdMs ? { kind: 'omit' } : DELIVER;
  }

  #isOwn({ startId = '' }: WorkflowRecord): boolean {
    return startId.endsWith(this.#suffix);
  }
}
