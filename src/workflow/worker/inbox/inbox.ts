// Holds a workflow's unconsumed events and selects the next one that can be applied.
import type { StandardSchemaV1 } from '@standard-schema/spec';
import {
  createFormatVersionEntry,
  createNoteEntry,
  type JournalEntry,
  type ParsedValue,
  type UnreadSignal,
  type UpdateAnswer,
  type UpdateRequest,
} from '../../../core/records/workflow-journal.js';
import type { InboxEvent, WorkflowRecord } from '../../../ports/workflow-store.js';
import { isAnswerName } from '../../events/callback-tokens.js';
import type { ChildResult } from '../../events/event-message.js';
import { decodeEventFor, itemsOfKind, outlivesRun, type InboxItem } from '../../records/inbox-item.js';
import { isAnswerFor } from '../../events/run-identity.js';
import type { CarriedUpdateAnswers } from '../../records/update-events.js';
import { messageIdPrefix } from '../../events/workflow-ids.js';
import { orAccepted } from '../../values/accepted-values.js';
import type { Command } from '../../replay/command.js';
import { isChild, type ChildCommand } from '../../replay/commands/child.js';
import { isCollect, type CollectCommand } from '../../replay/commands/collect.js';
import { isStep, type StepCommand } from '../../replay/commands/step.js';
import { isOpenCallback } from '../../replay/commands/waits.js';
import type { Execution } from '../../replay/execution.js';
import type { ParseResult } from '../../values/parsed-values.js';
import type { TimeAndRandom } from '../../replay/step-end.js';
import { batchDueMs, batchEntry, collectorOf } from './batches.js';
import { RejectedUpdates } from './rejected-updates.js';
import { effectOfReply } from '../commands/remote-steps.js';

/** Marks the signals that a retry passes on to its continuation. They arrived before everything else in the inbox. */
export const KEPT_SIGNAL_ID_PREFIX = '/kept/';

function isKeptSignal({ eventId }: InboxEvent): boolean {
  return eventId.startsWith(KEPT_SIGNAL_ID_PREFIX);
}

/** An item without any of these fields is consumed and has no effect. */
interface InboxEffect {
  readonly entry?: JournalEntry | undefined;
  /** Why a signal was dropped. */
  readonly dropReason?: string | undefined;
  /** The answer to an update that leaves nothing in the journal. */
  readonly rejection?: UpdateAnswer | undefined;
  /** Why the code receives the result of a child as it was stored. */
  readonly resultProblem?: string | undefined;
  /** The start or result request of these commands must be sent again. */
  readonly commandsToResend?: readonly ChildCommand[] | undefined;
  /** The remote step that succeeded too late to be compensated. */
  readonly lateStep?: Command | undefined;
  /** The remote step whose handler took its request for expired, although the step still waits. */
  readonly expiredStep?: StepCommand | undefined;
  /** The item stays in the inbox for the next run. */
  readonly isKeptForNextRun?: boolean | undefined;
}

export interface AppliedItem extends InboxEffect {
  readonly item: InboxItem;
  readonly seq: number;
  /** The further signals of a batch. */
  readonly laterSeqs?: readonly number[] | undefined;
}

export class Inbox {
  /** These events are not items. They stay in the store for their callers. */
  readonly rejectedUpdates: RejectedUpdates = new RejectedUpdates();
  /** Each item with its `seq`, in arrival order. */
  readonly #seqByItem = new Map<InboxItem, number>();
  /** The items that were sent through a handle of this run. */
  readonly #addressedItems = new WeakSet<InboxItem>();
  readonly #arrivalMsByItem = new WeakMap<InboxItem, number>();
  #lastSeenSeq = 0;
  readonly #reportedBufferedSignalNames = new Set<string>();
  readonly #record: WorkflowRecord;

  constructor(record: WorkflowRecord, events: readonly InboxEvent[]) {
    this.#record = record;
    this.add(events.filter(isKeptSignal));
    this.add(events.filter((event) => !isKeptSignal(event)));
  }

  /** The `seq` of the latest event fetched. */
  get lastSeenSeq(): number {
    return this.#lastSeenSeq;
  }

  get items(): readonly InboxItem[] {
    return [...this.#seqByItem.keys()];
  }

  /** The events that the last write of the workflow consumes. */
  seqsConsumedAtEnd(passedOn: ReadonlySet<InboxItem>): readonly number[] {
    return [...this.#seqByItem].flatMap(([item, seq]) => (outlivesRun(item) || passedOn.has(item) ? [] : seq));
  }

  /** A pause is consumed only together with the resume that ends it. */
  get isPaused(): boolean {
    return (
      this.has('pause') && this.items.findLast(({ kind }) => kind === 'pause' || kind === 'resume')?.kind === 'pause'
    );
  }

  get isEmpty(): boolean {
    return this.#seqByItem.size === 0;
  }

  has(kind: InboxItem['kind']): boolean {
    if (this.isEmpty) return false;
    for (const item of this.#seqByItem.keys()) if (item.kind === kind) return true;
    return false;
  }

  /** The position of the first cancellation. Undefined if there is none, or if it must wait for a signal or update. */
  firstCancelSeq({ overtakesMessages }: { readonly overtakesMessages: boolean }): number | undefined {
    for (const [{ kind }, seq] of this.#seqByItem) {
      if (kind === 'cancel') return seq;
      if (!overtakesMessages && (kind === 'signal' || kind === 'update')) break;
    }
    return undefined;
  }

  add(events: readonly InboxEvent[]): void {
    for (const event of events) {
      const item = decodeEventFor(this.#record, event);
      this.#arrivalMsByItem.set(item, event.atMs);
      if (event.startId !== undefined) this.#addressedItems.add(item);
      if (!this.rejectedUpdates.add(item, event.seq)) this.#seqByItem.set(item, event.seq);
    }
    this.#lastSeenSeq = Math.max(this.#lastSeenSeq, events.at(-1)?.seq ?? 0);
  }

  /**
   * Removes and returns the first applicable item. Signals stay until the workflow waits for them.
   * @param kind @default any kind
   */
  async takeNextApplicable(
    execution: Execution,
    environment: TimeAndRandom,
    kind?: InboxItem['kind'],
  ): Promise<AppliedItem | undefined> {
    const withheld = this.#signalsToWithhold(execution);
    const seenCollectors = new Set<CollectCommand>();
    for (const [item, seq] of this.#seqByItem) {
      if (kind !== undefined && item.kind !== kind) continue;
      if (withheld?.has(item) === true || this.#isForNextRun(item, seq, execution)) continue;
      const collector = item.kind === 'signal' ? collectorOf(execution, item.name) : undefined;
      const applied =
        collector === undefined
          ? await this.#takeItem(item, seq, execution, environment)
          : !seenCollectors.has(collector) && (await this.#takeBatch(collector, execution, environment.nowMs));
      if (applied) return applied;
      if (collector !== undefined) seenCollectors.add(collector);
    }
    return undefined;
  }

  /** Sets the timer of each `flow.collect` call from the signals that are waiting for it. */
  scheduleBatches(execution: Execution): void {
    for (const wait of execution.open.filter(isCollect)) {
      const signals = collectorOf(execution, wait.name) === wait ? this.#signalsFor(wait, execution) : [];
      const arrivalsMs = signals.map((signal) => this.#arrivalMsByItem.get(signal) ?? 0);
      wait.batchDueMs = batchDueMs(wait.work.batch, arrivalsMs);
      wait.isBatchDue = false;
    }
  }

  /** A batch ends before a cancellation that the code has yet to receive. Later signals may belong to the next run. */
  #signalsFor({ name, work }: CollectCommand, execution: Execution): readonly UnreadSignal[] {
    const signals: UnreadSignal[] = [];
    for (const [item, seq] of this.#seqByItem) {
      if (item.kind === 'cancel' && seq !== execution.lastCancelSeq && execution.acceptsCancellation) break;
      if (item.kind === 'signal' && item.name === name && signals.push(item) === work.batch.maxItems) break;
    }
    return signals;
  }

  /** Returns a complete batch, or first one of its signals that the schema rejects. */
  async #takeBatch(wait: CollectCommand, execution: Execution, atMs: number): Promise<AppliedItem | undefined> {
    const signals = this.#signalsFor(wait, execution);
    const [first, ...later] = signals;
    if (first === undefined || (signals.length < wait.work.batch.maxItems && !wait.isBatchDue)) return undefined;
    const outputs: (ParsedValue | undefined)[] = [];
    for (const item of signals) {
      const checked = await parseSignal(item, execution.workflow.options.signals?.[wait.name], execution);
      if ('problem' in checked) return { item, seq: this.#remove(item), dropReason: checked.problem };
      outputs.push(checked.parsed);
    }
    const entry = batchEntry(wait, signals, outputs, atMs);
    return { item: first, seq: this.#remove(first), laterSeqs: later.map((item) => this.#remove(item)), entry };
  }

  /** @returns the item's `seq` */
  #remove(item: InboxItem): number {
    const seq = this.#seqByItem.get(item) ?? 0;
    this.#seqByItem.delete(item);
    return seq;
  }

  async #takeItem(
    item: InboxItem,
    seq: number,
    execution: Execution,
    environment: TimeAndRandom,
  ): Promise<AppliedItem | undefined> {
    const wasRejected = item.kind === 'update' && this.rejectedUpdates.has(item.id);
    const effect = wasRejected ? {} : await effectOf(item, seq, execution, environment);
    if (effect === undefined) return undefined;
    if (effect.isKeptForNextRun !== true) this.#seqByItem.delete(item);
    return { item, seq, ...effect };
  }

  /** Returns the signals from the first start that follows the latest cancellation or termination. */
  signalsAfterRestart(lastCancelSeq: number | undefined): ReadonlySet<InboxItem> {
    const entries = [...this.#seqByItem];
    const unreadStop = entries.findLast(([{ kind }]) => kind === 'cancel' || kind === 'terminate');
    const stopSeq = unreadStop?.[1] ?? lastCancelSeq ?? Infinity;
    const later = entries.flatMap(([item, seq]) => (seq > stopSeq && !this.#addressedItems.has(item) ? item : []));
    const first = later.findIndex(
      (item) => 'start' in item && item.start !== undefined && item.eventId !== this.#record.startId,
    );
    return new Set(first < 0 ? [] : itemsOfKind(later.slice(first), 'signal'));
  }

  /** Code that waits after a cancellation may need a signal to end, or may never end, so nothing is withheld from it. */
  #signalsToWithhold(execution: Execution): ReadonlySet<InboxItem> | undefined {
    const { lastCancelSeq } = execution;
    if (lastCancelSeq === undefined || execution.open.some(({ isWait, isDeadline }) => isWait && !isDeadline))
      return undefined;
    return this.signalsAfterRestart(lastCancelSeq);
  }

  /** A start that follows a cancellation stays in the inbox, and begins the next run once this one has ended. */
  #isForNextRun(item: InboxItem, seq: number, { lastCancelSeq }: Execution): boolean {
    if (item.kind !== 'start' || item.start === undefined || item.eventId === this.#record.startId) return false;
    return seq > (lastCancelSeq ?? this.firstCancelSeq({ overtakesMessages: true }) ?? Infinity);
  }

  /** Once `takeNextApplicable` finds nothing, an open wait for a buffered signal has lost a race. Returns each such name once. */
  newlyBufferedSignals(execution: Execution): readonly string[] {
    if (!this.has('signal') || execution.resultsFromEarlierRun?.isActive === true) return [];
    const buffered = new Set(itemsOfKind(this.items, 'signal').map(({ name }) => name));
    const waits = execution.open.filter(({ kind, awaits }) => kind === 'signal' && awaits === undefined);
    const awaited = new Set(waits.map(({ name }) => name));
    const names = [...awaited].filter((name) => buffered.has(name) && !this.#reportedBufferedSignalNames.has(name));
    for (const name of names) this.#reportedBufferedSignalNames.add(name);
    return names;
  }
}

/** Returns undefined if the item must stay in the inbox for now. */
function effectOf(
  item: InboxItem,
  seq: number,
  execution: Execution,
  environment: TimeAndRandom,
): InboxEffect | undefined | Promise<InboxEffect | undefined> {
  const { nowMs: atMs } = environment;
  switch (item.kind) {
    case 'signal':
      return effectOfSignal(item, execution, atMs);
    case 'update':
      return effectOfUpdate(item, execution, atMs);
    case 'answers':
      return effectOfCarriedAnswers(item, execution, atMs);
    case 'cancel':
      return effectOfCancel(execution, seq, atMs);
    case 'resume':
      return effectOfResume(execution, atMs);
    case 'child-ended':
      return effectOfChildResult(item, execution, atMs);
    case 'step-done':
      return effectOfReply(item.reply, execution, environment);
    case 'start':
      return effectOfStarts(item.startIds, execution, atMs);
    case 'barrier':
      return effectOfBarrier(item.callbackKey, execution);
    case 'pause':
    case 'retry-now':
    case 'misaddressed':
      return {};
    case 'permit':
    case 'terminate':
      return undefined;
  }
}

/** The events for a callback wait until a retry has received its kept results. */
function effectOfBarrier(callbackKey: string | undefined, execution: Execution): InboxEffect | undefined {
  return callbackKey !== undefined && execution.resultsFromEarlierRun?.isActive === true ? undefined : {};
}

function effectOfCarriedAnswers(
  item: CarriedUpdateAnswers,
  execution: Execution,
  atMs: number,
): InboxEffect | undefined {
  if (item.run >= execution.record.run) return undefined;
  return { entry: createNoteEntry({ kind: 'answers', answers: item.answers, isCarried: true }, atMs) };
}

function effectOfResume(execution: Execution, atMs: number): InboxEffect {
  return execution.open.some((command) => isStep(command) && command.attempt.kind === 'stuck')
    ? { entry: { kind: 'resumed', atMs } }
    : {};
}

function effectOfStarts(given: readonly string[], { record }: Execution, atMs: number): InboxEffect {
  const startIds = given.filter((id) => id !== record.startId);
  return startIds.length === 0 ? {} : { entry: { ...createFormatVersionEntry(2, atMs), startIds } };
}

/**
 * After `continueAsNew`, a cancellation stops the pending work of this run, and then the method of the next run. If it
 * has nothing to stop, it stays in the inbox, where its position decides which unread signals may begin a new run.
 */
function effectOfCancel(
  { acceptsCancellation, continues, lastCancelSeq }: Execution,
  seq: number,
  atMs: number,
): InboxEffect | undefined {
  if (seq === lastCancelSeq) return continues ? undefined : {};
  return acceptsCancellation ? { entry: { kind: 'cancelled', atMs, seq }, isKeptForNextRun: continues } : undefined;
}

async function effectOfSignal(
  signal: UnreadSignal,
  execution: Execution,
  atMs: number,
): Promise<InboxEffect | undefined> {
  const { eventId, name, payload } = signal;
  if (execution.resultsFromEarlierRun?.isActive === true) return undefined;
  const waiting = execution.signalWait(name);
  if (waiting === undefined && !(execution.signalHandlers.handlers.has(name) && execution.acceptsUpdates))
    return undefined;
  const schema = waiting === undefined ? execution.workflow.options.signals?.[name] : waiting.resultSchema;
  const checked = await parseSignal(signal, schema, execution);
  if ('problem' in checked) return { dropReason: checked.problem };
  const value = { eventId, ...(payload !== undefined && { value: payload }), ...checked };
  if (waiting === undefined) return { entry: createNoteEntry({ kind: 'signal', name, ...value }, atMs) };
  return { entry: { kind: 'completed', at: waiting.at, atMs, ...value } };
}

async function parseSignal(
  { name, payload, accepted }: UnreadSignal,
  schema: StandardSchemaV1 | undefined,
  execution: Execution,
): Promise<ParseResult> {
  const { signals, version } = execution.workflow.options;
  // The schema of a single wait has never accepted the signal, and older journals parse it again on each replay.
  const staysAccepted = schema === signals?.[name] && execution.has('recordsDecisions');
  const acceptance = staysAccepted ? accepted?.find((each) => each.version === version) : undefined;
  return orAccepted(await execution.parse(schema, payload), acceptance);
}

/** An update stays in the inbox until the method registers its handler. */
async function effectOfUpdate(
  update: UpdateRequest,
  execution: Execution,
  atMs: number,
): Promise<InboxEffect | undefined> {
  const { id, name, value } = update;
  if (isAnswerName(name)) return effectOfCallbackAnswer(update, execution, atMs);
  if (execution.updates.has(id)) return {};
  if (!execution.acceptsUpdates || execution.resultsFromEarlierRun?.isActive === true) return undefined;
  const { updates = {}, version } = execution.workflow.options;
  const checked = Object.hasOwn(updates, name)
    ? await execution.parse(updates[name]?.input, value)
    : { problem: `version ${version} of the workflow does not declare it` };
  if ('problem' in checked)
    return { rejection: { id, name, atMs, error: { name: 'Error', message: checked.problem }, rejected: true } };
  if (!execution.updates.handlers.has(name)) return undefined;
  const parsed = { ...update, ...checked };
  const verdict = await execution.validate(parsed, atMs);
  if (typeof verdict === 'object') return { rejection: { id, name, atMs, ...verdict, rejected: true } };
  return { entry: createNoteEntry({ ...parsed, ...(verdict === 'accepted' && { isValidated: true }) }, atMs) };
}

/** An answer that the callback does not take is rejected like an update, which is how its caller learns of it. */
async function effectOfCallbackAnswer(
  { id, name, value }: UpdateRequest,
  execution: Execution,
  atMs: number,
): Promise<InboxEffect | undefined> {
  if (execution.resultsFromEarlierRun?.isActive === true) return undefined;
  const reject = (message: string, code?: string): InboxEffect => ({
    rejection: { id, name, atMs, error: { name: 'Error', message, code }, rejected: true },
  });
  const wait = execution.open.filter(isOpenCallback).find(({ work }) => work.callback.answerName === name);
  if (wait === undefined) return reject('the callback is closed');
  const checked = await execution.parse(wait.resultSchema, value);
  if ('problem' in checked)
    return reject(
      `callback ${JSON.stringify(wait.name)} rejected the answer: ${checked.problem}`,
      'WORKFLOW_VALUE_INVALID',
    );
  return {
    entry: { kind: 'completed', at: wait.at, atMs, eventId: id, ...(value !== undefined && { value }), ...checked },
  };
}

async function effectOfChildResult(
  { eventId, end }: Extract<InboxItem, { kind: 'child-ended' }>,
  execution: Execution,
  atMs: number,
): Promise<InboxEffect> {
  const isThisRun = isAnswerFor(execution.record, end);
  // A start has no effect while the child of an earlier run is unfinished.
  // A wait for a result asks again, because the event may come from an earlier workflow with the same id.
  const resends = execution.open
    .filter(isChild)
    .filter(
      ({ child, isWait, hasStartedChild }) =>
        (isWait || (!isThisRun && hasStartedChild)) &&
        end.isReply !== true &&
        eventId.startsWith(messageIdPrefix(child)),
    );
  const command = execution.commands[end.at];
  const entry = isThisRun ? toChildResultEntry(execution, end, atMs) : undefined;
  if (entry?.kind !== 'completed') return { commandsToResend: resends, entry };
  const checked = await execution.parse(command?.resultSchema, entry.value);
  // The child may have run under another version, and its work is done.
  if ('problem' in checked) return { commandsToResend: resends, entry, resultProblem: checked.problem };
  return { commandsToResend: resends, entry: { ...entry, ...checked } };
}

function toChildResultEntry(execution: Execution, end: ChildResult, atMs: number): JournalEntry | undefined {
  const command = execution.commands[end.at];
  if (!isChild(command) || command.state !== 'open') return undefined;
  const { id, awaits } = command.child;
  // The end of a detached child may overtake the confirmation of its start.
  if (awaits === 'start' && end.isReply !== true) return undefined;
  const started = end.startId !== undefined && execution.has('addressesRuns') ? { id, startId: end.startId } : id;
  const { at, error, lostGetters, value = awaits === 'start' ? started : undefined } = end;
  if (error !== undefined) return { kind: 'failed', at, atMs, error };
  return { kind: 'completed', at, atMs, ...(value !== undefined && { value }), ...(lostGetters && { lostGetters }) };
}
