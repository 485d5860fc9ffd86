// A small list that every worker of a workflow type reads and rewrites. It contains no payloads, so it bypasses the codec.
import type { WorkflowKey } from '../../../ports/workflow/workflow-store.js';
import { RECORD_FORMAT_VERSION, recordKeyOf } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';
import { createRecordIfAbsent, createRecordWrite } from '../stored-records.js';

const WRITE_LEASE_MS = 1_000;
/** When to try again after another worker was writing. */
export const SHARED_LIST_RETRY_MS = 250;

const LISTS = {
  releases: { id: 'presence', reading: 'reading the live releases', updating: 'updating the live releases' },
  triggerLags: { id: 'holds', reading: 'reading timeout holds', updating: 'sharing timeout holds' },
  purgedStarts: { id: 'topics', reading: 'reading purged starts', updating: 'noting purged starts' },
  namespaces: { id: 'namespaces', reading: 'reading the namespaces of a type', updating: 'claiming a workflow type' },
} as const;

export type SharedListKind = keyof typeof LISTS;

export class SharedList<Entry> {
  readonly #calls: StoreCalls;
  readonly #kind: SharedListKind;
  readonly #key: WorkflowKey;

  constructor(calls: StoreCalls, kind: SharedListKind, workflow: string) {
    this.#calls = calls;
    this.#kind = kind;
    this.#key = recordKeyOf(kind, workflow, LISTS[kind].id);
  }

  async read(): Promise<readonly Entry[]> {
    const record = await this.#calls.read(LISTS[this.#kind].reading, ({ plain }) => plain.get(this.#key));
    return (record?.input ?? []) as readonly Entry[];
  }

  /** Has no effect if the list exists. */
  create(entries: readonly Entry[]): Promise<void> {
    return this.#calls.write(LISTS[this.#kind].updating, ({ plain, now }) =>
      createRecordIfAbsent(plain, this.#key, entries, now()),
    );
  }

  /** @returns the new entries, or undefined if another worker is writing */
  update(
    owner: string,
    revise: (entries: readonly Entry[]) => readonly Entry[],
  ): Promise<readonly Entry[] | undefined> {
    return this.#calls.write(LISTS[this.#kind].updating, async ({ plain, now }) => {
      const nowMs = now();
      await createRecordIfAbsent(plain, this.#key, [], nowMs);
      const held = await plain.acquire(this.#key, { owner, nowMs, leaseMs: WRITE_LEASE_MS });
      if (held === undefined) return undefined;
      const input = revise((held.record.input ?? []) as readonly Entry[]);
      const change = { status: 'continued', input, seed: held.record.seed, version: RECORD_FORMAT_VERSION } as const;
      await plain.write(this.#key, createRecordWrite(held, nowMs, { change, release: { seen: 0 } }));
      return input;
    });
  }
}
