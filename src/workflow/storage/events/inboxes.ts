// Adds events to the inboxes of workflows, and reads them.
import { ENGINE_SIGNAL_NAMES } from '../../../core/formats/engine-signals.js';
import type { LeaseOffer } from '../../../ports/workflow/early-calls.js';
import type { InboxEvent, WorkflowEvent, WorkflowKey, WorkflowStore } from '../../../ports/workflow/workflow-store.js';
import { createOperatorEvent, decodeEvent, type InboxItem, type OperatorCommand } from './inbox-item.js';
import type { StoreCalls } from '../store-calls.js';
import { createSeenIdEvent } from '../internal/waiting-starts.js';

/** The store searches a larger inbox itself, which also costs it a search of the journal. */
const MAX_SEARCHED_INBOX_BYTES = 2 ** 20;

type EventPattern = Pick<WorkflowEvent, 'kind' | 'name'>;

/** An unpause is stored as a resume. */
const CONTROL_PATTERNS: readonly EventPattern[] = [
  { kind: 'cancel' },
  { kind: 'resume' },
  { kind: 'signal', name: ENGINE_SIGNAL_NAMES.earlyCancel },
  { kind: 'signal', name: ENGINE_SIGNAL_NAMES.pause },
];

export type AppendAnswer = Awaited<ReturnType<WorkflowStore['append']>>;

export interface AppendOptions {
  /** How long a signal is buffered if the workflow does not exist. @default 0 */
  readonly keepMs?: number | undefined;
  /** @default now */
  readonly nowMs?: number | undefined;
  readonly leaseOffer?: LeaseOffer | undefined;
}

export class Inboxes {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  append(key: WorkflowKey, event: WorkflowEvent, options: AppendOptions = {}): Promise<AppendAnswer> {
    const { nowMs = this.#calls.now(), keepMs = 0, leaseOffer } = options;
    const times = { nowMs, keepMs, ...(leaseOffer && { leaseOffer }) };
    return this.#calls.write('storing a workflow event', ({ store }) => store.append(key, event, times));
  }

  /** Makes the workflow drop any later event with this id. The workflow's code sees nothing. */
  rememberId(key: WorkflowKey, storedId: string): Promise<AppendAnswer> {
    return this.append(key, createSeenIdEvent(storedId));
  }

  /** Makes the workflow due, as any event does. */
  async makeDue(key: WorkflowKey, uniqueId: string): Promise<void> {
    await this.rememberId(key, uniqueId);
  }

  appendOperatorCommand(key: WorkflowKey, command: OperatorCommand, uniqueId: string): Promise<AppendAnswer> {
    return this.append(key, createOperatorEvent(command, uniqueId));
  }

  /** Returns the unconsumed events in their stored form, for a reader that also needs their positions. */
  read(key: WorkflowKey, afterSeq = 0): Promise<readonly InboxEvent[]> {
    return this.#calls.read('reading workflow events', ({ store }) => store.inbox(key, afterSeq));
  }

  async items(key: WorkflowKey, afterSeq = 0): Promise<readonly InboxItem[]> {
    return (await this.read(key, afterSeq)).map(decodeEvent);
  }

  /** Whether a request is unread. These kinds have no values, so this works without the codec's key. */
  async hasUnread(key: WorkflowKey, kind: 'cancel' | 'terminate' | 'resume'): Promise<boolean> {
    return (await this.readRequests(key, kind)).length > 0;
  }

  async readRequests(key: WorkflowKey, kind: 'cancel' | 'terminate' | 'resume'): Promise<readonly InboxEvent[]> {
    return (await this.#search(key, [{ kind }])).filter((event) => decodeEvent(event).kind === kind);
  }

  /** The unread pauses, unpauses, resumes and cancellations. */
  readControls(key: WorkflowKey): Promise<readonly InboxEvent[]> {
    return this.#search(key, CONTROL_PATTERNS);
  }

  /** Loads no other events, so it also works for an inbox that is too large to load. */
  async #search(key: WorkflowKey, patterns: readonly EventPattern[]): Promise<readonly InboxEvent[]> {
    const events = await this.#calls.read('reading workflow events', async ({ plain }) => {
      const snapshot = await plain.read(key, { maxJournalBytes: 0, maxInboxBytes: MAX_SEARCHED_INBOX_BYTES });
      if (snapshot?.omittedInboxBytes === undefined) return snapshot?.inbox;
      const matching = patterns.map((pattern) => ({ contains: storedTextOf(pattern) }));
      return (await plain.read(key, { matching }))?.inbox;
    });
    return events?.filter((event) => patterns.some((pattern) => matches(event, pattern))) ?? [];
  }
}

function storedTextOf({ kind, name }: EventPattern): string {
  return name === undefined ? `"kind":"${kind}"` : `"name":${JSON.stringify(name)}`;
}

function matches(event: WorkflowEvent, { kind, name }: EventPattern): boolean {
  return event.kind === kind && (name === undefined || event.name === name);
}
