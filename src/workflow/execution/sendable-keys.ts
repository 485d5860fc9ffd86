// Decides whether a run hashes the idempotency keys that no HTTP header can hold. Only a run without commands begins to do
// so, because a provider may know the keys of any other. A marker records that decision for every later worker.
import {
  createMarker,
  isCommandEntry,
  type CommandEntry,
  type JournalEntry,
} from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord } from '../../ports/workflow/workflow-store.js';
import { idempotencyKeyOf, toSendableKey } from '../events/workflow-ids.js';
import { recordsSendableKeys } from '../storage/runs/recorded-keys.js';
import type { JournalFormat } from './journal-format.js';

/** More commands than a history can hold, which gives the longest key of a run. */
const MAX_COMMAND_INDEX = 99_999_999;

interface KeyHost extends Pick<JournalFormat, 'has'> {
  readonly record: WorkflowRecord;
  readonly commands: readonly unknown[];
}

export class SendableKeys {
  readonly #host: KeyHost;
  #state: 'unused' | 'adopted' | 'recorded' = 'unused';

  constructor(host: KeyHost) {
    this.#host = host;
  }

  get isInUse(): boolean {
    return this.#state !== 'unused';
  }

  /** Call when the replay begins, once the format is known. */
  expect(journal: readonly JournalEntry[]): void {
    const { record } = this.#host;
    const longestKey = idempotencyKeyOf({ record, idSeed: record.seed }, MAX_COMMAND_INDEX);
    if (toSendableKey(longestKey) === longestKey) return;
    if (recordsSendableKeys(journal)) this.#state = 'recorded';
    else if (this.#host.has('recordsDecisions') && !journal.some(isCommandEntry)) this.#state = 'adopted';
  }

  takeNewMarkers(atMs: number): readonly CommandEntry[] {
    if (this.#state !== 'adopted' || this.#host.commands.length === 0) return [];
    this.#state = 'recorded';
    return [createMarker('sendableKeys', atMs, { hasSendableKeys: true })];
  }
}
