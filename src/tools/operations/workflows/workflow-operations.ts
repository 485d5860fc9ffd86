// Finds the workflows and schedules of a runtime.
import type { Redact } from '../../../core/outcome/redaction.js';
import type { AwaitedPermit } from '../../../core/formats/workflow-journal.js';
import type { HintedWorkflowFilter } from '../../../ports/workflow/omitted-values.js';
import type { WorkflowCount } from '../../../ports/workflow/workflow-progress.js';
import type {
  WorkflowFilter,
  WorkflowKey,
  WorkflowRecord,
  WorkflowSnapshot,
} from '../../../ports/workflow/workflow-store.js';
import type { Runtime } from '../../../handlers/runtime.js';
import { listWorkflows } from '../../../workflow/client/list-workflows.js';
import {
  registeredClientsOf,
  type RuntimeClientRegistration,
  type WorkflowClient,
} from '../../../workflow/client/workflow-client.js';
import { findVersion } from '../../../workflow/define/runnable-workflow.js';
import { notRegisteredError } from '../../../workflow/define/workflow-errors.js';
import { countStepsAhead } from '../../../workflow/limits/step-queue-place.js';
import type { Runs } from '../../../workflow/storage/runs/runs.js';
import type { ScheduleDescription } from '../../../workflow/schedules/schedules.js';
import { listProblemGroups, type ProblemWorkflowGroup } from './problem-groups.js';
import { decodeEventFor, type InboxItem } from '../../../workflow/storage/events/inbox-item.js';
import { describeFailingSteps } from './failing-steps.js';

export interface WorkflowSearch extends Pick<
  WorkflowFilter,
  'name' | 'status' | 'attributes' | 'createdFromMs' | 'createdBeforeMs' | 'after' | 'limit'
> {
  /** Lets the store leave out inputs and results, which can fill the heap. @default true */
  readonly omitsValues?: boolean | undefined;
  /** A whole id. */
  readonly id?: string | undefined;
  /** Keeps only the running workflows with a step that has failed and is being retried. */
  readonly hasFailingStep?: boolean | undefined;
}

export interface WorkflowPage {
  /** Newest first. */
  readonly records: readonly WorkflowRecord[];
  readonly hasMore: boolean;
  /** Where to continue, if the search reached `maxScanned` before the page was full. */
  readonly stoppedAt?: WorkflowFilter['after'];
}

const RECORDS_PER_SCAN_PAGE = 100;
/** Leaves room in a page for the records of schedules and limits. */
const EXTRA_RECORDS_PER_PAGE = 10;

/** Covers only registered names, which leaves out internal records and the workflows of other services. */
export class WorkflowOperations {
  readonly #runtime: Runtime;
  readonly #redact: Redact | undefined;

  /** @param redact applies to the workflows of a client, which has no rules of its own */
  constructor(runtime: Runtime, redact?: Redact) {
    this.#runtime = runtime;
    this.#redact = redact;
  }

  /** Grows when workflows start after the runtime. */
  get workflowNames(): readonly string[] {
    return [...new Set(registeredClientsOf(this.#runtime).flatMap(({ host }) => host.names))].toSorted();
  }

  /** @throws WorkflowError WORKFLOW_NOT_FOUND if the name is not registered */
  clientFor(name: string): WorkflowClient {
    return this.#registrationOf(name).client;
  }

  redactRuleFor(name: string): Redact | undefined {
    return this.#registrationOf(name).host.redact ?? this.#redact;
  }

  /** The declared signals, or undefined if any name is accepted. */
  signalNamesOf({ name, version }: WorkflowRecord): readonly string[] | undefined {
    const signals = findVersion(this.#registrationOf(name).host.versions(name), version)?.options.signals;
    return signals && Object.keys(signals);
  }

  /** The declared queries. The workflow's code may register others. */
  queryNamesOf({ name, version }: WorkflowRecord): readonly string[] {
    return Object.keys(findVersion(this.#registrationOf(name).host.versions(name), version)?.options.queries ?? {});
  }

  /** @param maxScanned limits the search for failing steps, for which a store has no index */
  async search(
    { id, limit, hasFailingStep, ...filter }: WorkflowSearch,
    maxScanned: number = Infinity,
  ): Promise<WorkflowPage> {
    if (hasFailingStep === true) return this.#searchFailingSteps({ ...filter, id, limit }, maxScanned);
    const names = filter.name === undefined ? this.workflowNames : [filter.name];
    if (id !== undefined) {
      const found = await Promise.all(names.map((name) => findById(this.clientFor(name), { name, id }, filter)));
      return { records: sortByCreationTime(found.flat()), hasMore: false };
    }
    const request = { omitsValues: true, ...filter, order: 'newest', limit: limit + 1 } as const;
    const found = (await this.#listInSingleQuery(names, request)) ?? (await this.#listByName(names, request));
    return { records: found.slice(0, limit), hasMore: found.length > limit };
  }

  /** Like `search` with values. Returns undefined if the page has a large record, or the store cannot tell. */
  async searchSmallRecords(
    {
      limit,
      ...filter
    }: Pick<WorkflowFilter, 'createdFromMs' | 'createdBeforeMs' | 'after' | 'limit'> & { readonly name: string },
    maxRecordBytes: number,
  ): Promise<WorkflowPage | undefined> {
    const { runs } = this.#registrationOf(filter.name).host.records.quiet;
    const found = await runs.listIfSmall({ ...filter, order: 'newest', limit: limit + 1 }, maxRecordBytes);
    return found && { records: found.slice(0, limit), hasMore: found.length > limit };
  }

  async isTypePaused(name: string): Promise<boolean> {
    return this.#registrationOf(name).host.records.quiet.typePauses.has(name);
  }

  /** Undefined unless the type is paused. */
  async typePausedMsOf(name: string): Promise<number | undefined> {
    return (await this.#registrationOf(name).host.records.quiet.typePauses.list()).get(name);
  }

  countAhead(record: WorkflowRecord): Promise<number> {
    return this.#registrationOf(record.name).host.records.quiet.runs.countAhead(record);
  }

  countStepsAhead(name: string, permit: AwaitedPermit): Promise<number> {
    return countStepsAhead(this.#registrationOf(name).host.records.quiet, permit);
  }

  async listPausedTypes(): Promise<readonly string[]> {
    const paused: string[] = [];
    for (const host of new Set(this.workflowNames.map((name) => this.#registrationOf(name).host))) {
      paused.push(...(await host.records.quiet.typePauses.list()).keys());
    }
    return paused;
  }

  /** The bytes of the record, the history and the unread events. A workflow that is missing or not registered has none. */
  async measure({ name, id }: WorkflowKey): Promise<number> {
    if (!this.workflowNames.includes(name)) return 0;
    return this.#registrationOf(name).host.records.quiet.runs.measure({ name, id });
  }

  /** The record, the history and the unread events. Concurrent calls share their statements. */
  snapshotOf({ name, id }: WorkflowKey): Promise<WorkflowSnapshot | undefined> {
    return this.#registrationOf(name).host.records.quiet.runs.readInGroup({ name, id });
  }

  /** The events that the workflow has not consumed. */
  async inboxOf(record: WorkflowRecord): Promise<readonly InboxItem[]> {
    const { name, id } = record;
    const events = await this.#registrationOf(name).host.records.quiet.inboxes.read({ name, id });
    return events.map((event) => decodeEventFor(record, event));
  }

  /** The part of `inboxOf` that pauses, resumes or cancels. It also works for an inbox that is too large to load. */
  async unreadRequestsOf(record: WorkflowRecord): Promise<readonly InboxItem[]> {
    const { name, id } = record;
    const events = await this.#registrationOf(name).host.records.quiet.inboxes.readControls({ name, id });
    return events.map((event) => decodeEventFor(record, event));
  }

  /** Whether a workflow has a request that no worker has read yet. */
  async hasPendingEvent({ name, id }: WorkflowRecord, kind: 'cancel' | 'resume' | 'retry-now'): Promise<boolean> {
    const { inboxes } = this.#registrationOf(name).host.records.quiet;
    if (kind !== 'retry-now') return inboxes.hasUnread({ name, id }, kind);
    return (await inboxes.items({ name, id })).some((item) => item.kind === kind);
  }

  /** Whether a run has a cancellation, read or unread, or has timed out. Reads only a part of a long history. */
  async hasCancellation({ name, id }: WorkflowKey): Promise<boolean> {
    const excerpt = await this.#registrationOf(name).host.records.quiet.runs.readCancellationInGroup({ name, id });
    return excerpt !== undefined && excerpt.cancelledMs > -Infinity;
  }

  /** Whether a run was cancelled after it had failed. */
  hasLateCancellation(failed: WorkflowRecord): Promise<boolean> {
    return this.#registrationOf(failed.name).host.records.quiet.runNotes.hasCancellation(failed);
  }

  listProblemGroups(): Promise<readonly ProblemWorkflowGroup[]> {
    return listProblemGroups(this);
  }

  /** Omits zero counts. */
  countUnfinished(names: readonly string[]): Promise<readonly WorkflowCount[]> {
    return this.#countInEachStore(names, (runs, own) => runs.countUnfinished(own));
  }

  /** Like `countUnfinished`, but adds the waits, at a higher cost. */
  countWaiting(names: readonly string[] = this.workflowNames): Promise<readonly WorkflowCount[]> {
    return this.#countInEachStore(names, (runs, own) => runs.countWaiting(own));
  }

  async #countInEachStore(
    names: readonly string[],
    count: (runs: Runs, names: readonly string[]) => Promise<readonly WorkflowCount[]>,
  ): Promise<readonly WorkflowCount[]> {
    const counts: WorkflowCount[] = [];
    for (const host of new Set(names.map((name) => this.#registrationOf(name).host))) {
      const own = names.filter((name) => this.#registrationOf(name).host === host);
      counts.push(...(await count(host.records.quiet.runs, own)));
    }
    return counts;
  }

  /** The topics in the `publishes` option of any version, as declared. */
  outputsOf(name: string): readonly string[] {
    const topics = this.#registrationOf(name)
      .host.versions(name)
      .flatMap(({ options }) => options.publishes ?? []);
    return [...new Set(topics.map((topic) => topic.name))];
  }

  async listSchedules(): Promise<readonly ScheduleDescription[]> {
    const lists: (readonly ScheduleDescription[])[] = [];
    for (const name of this.workflowNames) lists.push(await this.clientFor(name).schedules.list(name));
    return lists.flat();
  }

  async #searchFailingSteps(search: WorkflowSearch, maxScanned: number): Promise<WorkflowPage> {
    const records: WorkflowRecord[] = [];
    for (let { after } = search, scanned = RECORDS_PER_SCAN_PAGE; ; scanned += RECORDS_PER_SCAN_PAGE) {
      const page = await this.search({ ...search, after, status: 'running', limit: RECORDS_PER_SCAN_PAGE });
      if ((search.status ?? 'running') !== 'running') return { records, hasMore: false };
      const failures = await describeFailingSteps(this, page.records);
      for (const record of page.records) {
        after = { name: record.name, id: record.id, createdMs: record.createdMs };
        if (!failures.has(record)) continue;
        if (records.length === search.limit) return { records, hasMore: true };
        records.push(record);
      }
      if (!page.hasMore) return { ...page, records };
      if (scanned >= maxScanned) return { ...page, records, stoppedAt: after };
    }
  }

  /** Tries a single query. Returns undefined if there are several stores, or if other records fill the page. */
  async #listInSingleQuery(names: readonly string[], filter: WorkflowFilter): Promise<WorkflowRecord[] | undefined> {
    const [host, other] = new Set(names.map((name) => this.#registrationOf(name).host));
    if (host === undefined || other !== undefined || names.length === 1) return undefined;
    const limit = filter.limit + EXTRA_RECORDS_PER_PAGE;
    const records = await host.records.quiet.runs.list({ ...filter, limit });
    const own = records.filter(({ name }) => names.includes(name));
    return records.length < limit || own.length >= filter.limit ? own : undefined;
  }

  async #listByName(
    names: readonly string[],
    { omitsValues, ...filter }: HintedWorkflowFilter,
  ): Promise<WorkflowRecord[]> {
    const { limit } = filter;
    let found: WorkflowRecord[] = [];
    // The sort is stable, so equal times stay in the store's order: by name, then by id.
    for (const name of names.toReversed()) {
      const edgeMs = found[limit - 1]?.createdMs;
      const range = { createdFromMs: edgeMs ?? filter.createdFromMs };
      const records = await listWorkflows(this.#registrationOf(name).host, { ...filter, ...range, name }, omitsValues);
      found = sortByCreationTime([...found, ...records]).slice(0, limit);
    }
    return found;
  }

  /** If a worker and a client both have the name, prefers the one with redaction rules. */
  #registrationOf(name: string): RuntimeClientRegistration {
    const candidates = registeredClientsOf(this.#runtime).filter(({ host }) => host.names.includes(name));
    const attached = candidates.find(({ host }) => host.redact !== undefined) ?? candidates[0];
    if (attached === undefined) throw notRegisteredError(name, this.workflowNames);
    return attached;
  }
}

/** Returns the workflow if it exists and matches the filter. */
export async function findById(
  client: WorkflowClient,
  { name, id }: WorkflowKey,
  filter: Partial<WorkflowSearch>,
): Promise<readonly WorkflowRecord[]> {
  const record = await client.describeOrOutline(name, id);
  if (record === undefined) return [];
  const { status = record.status, attributes = {}, createdFromMs = 0, createdBeforeMs = Infinity } = filter;
  const isInRange = record.createdMs >= createdFromMs && record.createdMs < createdBeforeMs;
  const hasAttributes = Object.entries(attributes).every(([key, value]) => record.attributes[key] === value);
  return status === record.status && hasAttributes && isInRange ? [record] : [];
}

function sortByCreationTime(records: readonly WorkflowRecord[]): WorkflowRecord[] {
  return records.toSorted((a, b) => b.createdMs - a.createdMs);
}
