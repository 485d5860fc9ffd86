// A receipt says that a published call has been stored, or that a sleep was woken. It is kept outside the workflow,
// so it outlives a deletion or a retry.
import { hours } from '../../../core/base/options.js';
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { RECORD_KINDS } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';
import { isBuffered } from '../stored-records.js';

const RETENTION_MS = hours(24);
const RECEIPT = { kind: 'signal', name: 'receipt', eventId: 'stored' } as const;

export class Receipts {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** Makes workers ignore any further copy of the call. */
  async add(callId: string): Promise<void> {
    await this.#calls.write('storing a workflow event', ({ store, now }) =>
      store.append(keyOf(callId), RECEIPT, { nowMs: now(), keepMs: RETENTION_MS }),
    );
  }

  has(callId: string): Promise<boolean> {
    return this.#calls.write('storing a workflow event', ({ store }) => isBuffered(store, keyOf(callId), RECEIPT));
  }
}

function keyOf(callId: string): WorkflowKey {
  return { name: RECORD_KINDS.receipt.prefix, id: callId };
}
