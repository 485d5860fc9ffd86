// A client's query is a short-lived record that a worker leases, answers and ends. It therefore works on every store,
// also for an ended workflow, and never enters the history.
import type { ErrorCode } from '../../../core/base/errors.js';
import type { WorkflowChange, WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { RECORD_KINDS, recordKeyOf, workflowOfRecord } from './record-kinds.js';
import type { StoreCalls } from '../store-calls.js';

export interface QueryRequest {
  readonly key: WorkflowKey;
  readonly name: string;
  /** In its stored form. */
  readonly input?: unknown;
  readonly expiresMs: number;
  /** The caller's contract for the run's version has the query, so a worker that lacks it is of an older release. */
  readonly isDeclared?: boolean | undefined;
}

export type QueryReply = { readonly value?: unknown } | { readonly code: ErrorCode; readonly message: string };

export class Queries {
  readonly #calls: StoreCalls;

  constructor(calls: StoreCalls) {
    this.#calls = calls;
  }

  /** @returns the key of the new record */
  async add(request: QueryRequest, version: number, newId: () => string): Promise<WorkflowKey> {
    const record = { version, input: request, seed: 'query', attributes: {} };
    // Clients with the same seeded `random` create the same ids, and must not read each other's answers.
    for (;;) {
      const key = recordKeyOf('query', request.key.name, RECORD_KINDS.query.prefix + newId());
      if (await this.#calls.write('storing a query', ({ store, now }) => store.start(key, record, now()))) return key;
    }
  }

  /** If this fails, the record is purged like any ended workflow. */
  async delete(key: WorkflowKey): Promise<void> {
    await this.#calls.write('deleting a query', ({ store }) => store.delete(key)).catch(() => undefined);
  }
}

/** A query has no event topic, so it is announced as a wake-up on the topic of its workflow, under its own id. */
export function wakeUpKeyOfQuery(query: WorkflowKey): WorkflowKey {
  return { name: workflowOfRecord(query), id: query.id };
}

/** Reverses `wakeUpKeyOfQuery`. Returns undefined for any other wake-up. */
export function queryOfWakeUp({ name, id }: WorkflowKey): WorkflowKey | undefined {
  return id.startsWith(RECORD_KINDS.query.prefix) ? recordKeyOf('query', name, id) : undefined;
}

export function queryRequestOf({ input }: WorkflowRecord): QueryRequest {
  return input as QueryRequest;
}

/** The change that ends a query. An expired one ends without a reply. */
export function createQueryEnd(reply: QueryReply | undefined): WorkflowChange {
  return { status: 'completed', result: reply && JSON.stringify(reply) };
}

export function queryReplyOf({ result }: WorkflowRecord): QueryReply | undefined {
  return typeof result === 'string' ? (JSON.parse(result) as QueryReply) : undefined;
}
