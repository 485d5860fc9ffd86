// A store or codec may reject a write for its content, such as a result that is too large, while it accepts others.
// After repeated failures the activation therefore tries a small write, which blocks or terminates the workflow.
import { redactText } from '../../../core/outcome/redaction.js';
import type { WorkflowChange } from '../../../ports/workflow/workflow-store.js';
import { allowsReuse } from '../../define/id-reuse-policy.js';
import { idReuseOf } from '../../intake/id-reuse/id-reuse.js';
import type { WorkflowRecords } from '../../storage/workflow-records.js';
import { Inbox } from '../inbox/inbox.js';
import type { OutboxRowBuilder } from '../publish/outbox-row-builder.js';
import type { Lease } from './lease.js';
import type { LimiterClient } from './limiter-client.js';
import {
  BLOCKED_RETRY_MS,
  buildEndWithoutRunningCode,
  type RunEndDependencies,
  type WorkflowEndWrite,
} from './workflow-end.js';

/** The small write discards the results in the failing one, so a short outage must not cause it. */
const FAILURES_BEFORE_TERMINATING = 3;
const FAILURES_BEFORE_BLOCKING = 20;
const MAX_REASON_LENGTH = 500;

export type FailingWriteDependencies = RunEndDependencies & { readonly records: WorkflowRecords };

/** Thrown in place of the write that a small one has replaced. The lease is released. */
export class WriteReplaced extends Error {
  readonly change: WorkflowChange;
  readonly wakeMs: number | undefined;

  constructor(change: WorkflowChange, wakeMs: number | undefined, cause: Error) {
    super(describeFailure(cause.message), { cause });
    this.change = change;
    this.wakeMs = wakeMs;
  }
}

export class FailingWrite {
  readonly #lease: Lease;
  readonly #rows: OutboxRowBuilder;
  readonly #deps: FailingWriteDependencies;
  readonly #limiterClient: LimiterClient | undefined;
  #failures = 0;
  /** If so, the store may have applied it, and would then answer the failing write as its repetition. */
  hasTriedSmallWrite = false;

  constructor(
    lease: Lease,
    rows: OutboxRowBuilder,
    deps: FailingWriteDependencies,
    limiterClient: LimiterClient | undefined,
  ) {
    this.#lease = lease;
    this.#rows = rows;
    this.#deps = deps;
    this.#limiterClient = limiterClient;
  }

  /** Call after each failure. @throws WriteReplaced */
  async onFailure(error: Error): Promise<void> {
    this.#failures += 1;
    if (this.#failures < FAILURES_BEFORE_TERMINATING) return;
    const terminates = await this.#isTerminateRequested();
    if (terminates === undefined || (!terminates && this.#failures < FAILURES_BEFORE_BLOCKING)) return;
    if (terminates) await this.#limiterClient?.beforeWorkflowEnd();
    const nowMs = this.#deps.clock.now();
    const small = terminates ? this.#buildTermination(nowMs) : this.#buildBlock(error);
    const wakeMs = terminates ? undefined : nowMs + BLOCKED_RETRY_MS;
    const release = { seen: Number.MAX_SAFE_INTEGER, wakeMs };
    this.hasTriedSmallWrite = true;
    const answer = await this.#lease
      .writeOnce({ ...small, consumed: [], release, ...(terminates && { keepsInbox: true }) })
      .catch(() => undefined);
    // If the lease is still held, one of the failed calls had succeeded, and the next one receives its answer.
    if (answer?.released !== true) return;
    const isDue = !terminates && (await this.#isTerminateRequested()) === true;
    throw new WriteReplaced(small.change, isDue ? nowMs : wakeMs, error);
  }

  /** Returns undefined if the store does not answer. */
  #isTerminateRequested(): Promise<boolean | undefined> {
    const { record } = this.#lease;
    return this.#deps.records.quiet.inboxes.read({ name: record.name, id: record.id }).then(
      (events) => new Inbox(record, events).has('terminate'),
      () => undefined,
    );
  }

  #buildTermination(nowMs: number): WorkflowEndWrite {
    const { record } = this.#lease;
    const end = buildEndWithoutRunningCode('terminated', record, this.#rows, nowMs);
    if (!allowsReuse(idReuseOf({ record }, this.#deps.versions(record.name)), 'terminated')) return end;
    return { ...end, outgoing: [...end.outgoing, this.#rows.buildRestartEventRow(record)] };
  }

  #buildBlock(error: Error): WorkflowEndWrite {
    const reason = redactText(error.message, this.#deps.redact).slice(0, MAX_REASON_LENGTH);
    const change = {
      status: 'blocked',
      waits: [],
      error: { name: 'Error', message: describeFailure(reason) },
    } as const;
    return { change, entries: [], outgoing: [] };
  }
}

function describeFailure(reason: string): string {
  return `the workflow's progress cannot be stored: ${reason}; reduce the size of its values, or correct the store or codec`;
}
