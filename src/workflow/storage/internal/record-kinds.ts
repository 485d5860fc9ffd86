// The kinds of internal record. Users implement `WorkflowStore`, so it cannot gain a table for each new concept. The
// engine therefore stores its own data as workflows or signals, under names that no workflow can have.
import type { WorkflowFilter, WorkflowKey, WorkflowVersion } from '../../../ports/workflow/workflow-store.js';

const INTERNAL_NAME_PREFIX = 'pulsework/';

/** The format of the state and the commands in internal records. */
export const RECORD_FORMAT_VERSION = 1;

type StoredForm =
  /** A running workflow. Its input is the state, its inbox contains the commands, and its lease admits one writer. */
  | 'controller'
  /** A running workflow that no worker activates. Its input, its seed or its inbox is the value. */
  | 'value'
  /** A workflow whose input is a question, and whose result is the answer. */
  | 'request'
  /** A signal for a workflow that never starts. The store buffers it, and recognizes a repeat. */
  | 'buffered-signal';

type Cleanup =
  /** Upkeep wakes it after an idle period, and it deletes itself unless its state is still needed. */
  | 'when-idle'
  /** Upkeep deletes it once its workflow version has neither a worker nor an unfinished run. */
  | 'with-version'
  /** Upkeep deletes it once the workflow with its id is gone. */
  | 'with-workflow'
  /** It stays until `purge` deletes the workflow type. */
  | 'with-type'
  /** Its user deletes it. Upkeep removes the pages and queries that a crash has left. */
  | 'after-use'
  /** Upkeep deletes it after its expiry time. */
  | 'expiry';

interface RecordKindRow {
  /** The name of the record. A prefix that ends with a slash is followed by the name of the workflow type. */
  readonly prefix: string;
  readonly form: StoredForm;
  /** The file, under `src/workflow`, that a worker runs when it leases the record. */
  readonly controller?: string;
  readonly cleanup: Cleanup;
}

/** `purge` deletes records in this order. Schedules come first, because they create the others. */
export const RECORD_KINDS = {
  /** The options and next tick of a schedule, by schedule id. */
  schedule: {
    prefix: 'pulsework/schedule/',
    form: 'controller',
    controller: 'schedules/scheduler.ts',
    cleanup: 'when-idle',
  },
  /** The permits and queues of a workflow type, or of a share of its keys. */
  limiter: { prefix: 'pulsework/limiter/', form: 'controller', controller: 'limits/limiter.ts', cleanup: 'when-idle' },
  /** The first permit requests of new workflows, which it passes on in the order of their starts. */
  arrivals: {
    prefix: 'pulsework/arrivals/',
    form: 'controller',
    controller: 'limits/start-order.ts',
    cleanup: 'when-idle',
  },
  /** The events and callbacks that have one key, by a hash of the callback's name and key. */
  callbackKey: {
    prefix: 'pulsework/callbacks/',
    form: 'controller',
    controller: 'triggers/callback-key-controller.ts',
    cleanup: 'when-idle',
  },
  /** A start that waits for the end of a stopped run, by workflow id. */
  nextRun: {
    prefix: 'pulsework/next-run/',
    form: 'controller',
    controller: 'intake/id-reuse/next-run-controller.ts',
    cleanup: 'when-idle',
  },
  /** The triggers of one version, and the messages that older workers have forwarded to it, by version. */
  triggers: {
    prefix: 'pulsework/triggers/',
    form: 'controller',
    controller: 'triggers/trigger-forwarding.ts',
    cleanup: 'with-version',
  },
  /** How far each worker is behind on the topics of the triggers. */
  triggerLags: { prefix: 'pulsework/holds/', form: 'value', cleanup: 'with-type' },
  /** For each topic of the triggers, the newest message whose run has been purged. */
  purgedStarts: { prefix: 'pulsework/purged/', form: 'value', cleanup: 'with-type' },
  /** The patches, limits and schemas that the live workers have. */
  releases: { prefix: 'pulsework/presence/', form: 'value', cleanup: 'with-type' },
  /** The namespaces whose workers and clients may use the workflow type. */
  namespaces: { prefix: 'pulsework/namespaces/', form: 'value', cleanup: 'with-type' },
  /** The random part of the seeds that derive from a tick or a message. */
  seedSecret: { prefix: 'pulsework/seeds/', form: 'value', cleanup: 'with-type' },
  /** The forks of a workflow and the cancellations that came after its failure, by its id. */
  forks: { prefix: 'pulsework/forks/', form: 'value', cleanup: 'with-workflow' },
  /** The time at which somebody deleted a workflow, by a hash of its id. */
  tombstone: { prefix: 'pulsework/deleted/', form: 'value', cleanup: 'expiry' },
  /** A client's query. It has the version of its workflow, so only a worker with that code leases it. */
  query: { prefix: 'pulsework/query/', form: 'request', controller: 'worker/query-task.ts', cleanup: 'after-use' },
  /** The permits and queues of a step limit, or of one of its keys. The workers of all types run it. */
  stepLimiter: {
    prefix: 'pulsework/step-limiter',
    form: 'controller',
    controller: 'limits/limiter.ts',
    cleanup: 'when-idle',
  },
  /** An immutable part of a limiter's waiters or holders. An attribute names the workflow type. */
  limiterPage: { prefix: 'pulsework/limiter-page', form: 'value', cleanup: 'after-use' },
  /** The pause of a workflow type, by type name. */
  typePause: { prefix: 'pulsework/paused', form: 'value', cleanup: 'after-use' },
  /** Proof that a published call has been stored, by call id. */
  receipt: { prefix: 'pulsework/receipt', form: 'buffered-signal', cleanup: 'expiry' },
  /** Proof that a live worker has a schedule in its config, by config and period. */
  scheduleConfig: { prefix: 'pulsework/schedule-config', form: 'buffered-signal', cleanup: 'expiry' },
  /** A write that shows whether the store is up. */
  probe: { prefix: 'pulsework/probe', form: 'buffered-signal', cleanup: 'expiry' },
} as const satisfies Readonly<Record<string, RecordKindRow>>;

/** Services with different codecs share these records and their pages, so they are never encoded. */
export const STEP_LIMITER_NAME: string = RECORD_KINDS.stepLimiter.prefix;

export type RecordKind = keyof typeof RECORD_KINDS;
type KindWith<Row> = { [Kind in RecordKind]: (typeof RECORD_KINDS)[Kind] extends Row ? Kind : never }[RecordKind];
export type ControllerKind = KindWith<{ form: 'controller' }>;
/** Each workflow type has its own records of these kinds, and the workers that register the type own them. */
export type PerTypeKind = KindWith<{ prefix: `${string}/` }>;

export type RecordFilter = Pick<WorkflowFilter, 'name' | 'attributes'>;

const PER_TYPE_KINDS = (Object.keys(RECORD_KINDS) as RecordKind[]).filter((kind): kind is PerTypeKind =>
  RECORD_KINDS[kind].prefix.endsWith('/'),
);

/** Whether a record belongs to the engine instead of a workflow. */
export function isInternalRecord({ name }: WorkflowKey): boolean {
  return name.startsWith(INTERNAL_NAME_PREFIX);
}

export function recordNameOf(kind: PerTypeKind, workflow: string): string {
  return RECORD_KINDS[kind].prefix + workflow;
}

export function recordKeyOf(kind: PerTypeKind, workflow: string, id: string): WorkflowKey {
  return { name: recordNameOf(kind, workflow), id };
}

/** Returns undefined for a workflow, and for a record that all types share. */
export function recordKindOf(key: WorkflowKey): PerTypeKind | undefined {
  if (!isInternalRecord(key)) return undefined;
  return PER_TYPE_KINDS.find((kind) => key.name.startsWith(RECORD_KINDS[kind].prefix));
}

/** The workflow type that a record serves. */
export function workflowOfRecord(key: WorkflowKey): string {
  const kind = recordKindOf(key);
  return kind === undefined ? key.name : key.name.slice(RECORD_KINDS[kind].prefix.length);
}

/** Includes the limiters of a type without limits, which release their queues after a deploy removes the limits. */
export function selfDeletingControllerNamesOf(workflow: string): readonly string[] {
  const kinds = PER_TYPE_KINDS.filter((kind) => RECORD_KINDS[kind].cleanup === 'when-idle');
  return kinds.map((kind) => recordNameOf(kind, workflow));
}

/** All names under which a workflow type has records, including its own, in the order of their deletion. */
export function recordNamesOf(workflow: string): readonly string[] {
  const others = PER_TYPE_KINDS.filter((kind) => kind !== 'query').map((kind) => recordNameOf(kind, workflow));
  return [...others, workflow, recordNameOf('query', workflow)];
}

export function limiterPagesOf(workflow: string): { name: string; attributes: Readonly<Record<string, string>> } {
  return { name: RECORD_KINDS.limiterPage.prefix, attributes: { 'pulsework.workflow': workflow } };
}

/** Together, these filters match the workflows of a type and the records that serve them. */
export function recordFiltersOf(workflow: string): readonly RecordFilter[] {
  return [...recordNamesOf(workflow).map((name) => ({ name })), limiterPagesOf(workflow)];
}

/** The internal records that are purged with these types. Older releases do not mark the type of a limiter page. */
export function purgeableRecordNamesOf(workflows: readonly string[]): readonly string[] {
  const names = workflows.flatMap(recordNamesOf).filter((name) => !workflows.includes(name));
  return [...names, STEP_LIMITER_NAME, RECORD_KINDS.limiterPage.prefix];
}

/** The records that a worker leases. @param withTriggers those of its `workflows` that have a `triggers` record */
export function leasedVersionsOf(
  workflows: readonly WorkflowVersion[],
  withTriggers: readonly WorkflowVersion[],
): readonly WorkflowVersion[] {
  const controllers = [...new Set(workflows.map(({ name }) => name))].flatMap(selfDeletingControllerNamesOf);
  if (workflows.length > 0) controllers.push(STEP_LIMITER_NAME);
  return [
    ...workflows,
    ...controllers.map((name) => ({ name, version: RECORD_FORMAT_VERSION })),
    ...withTriggers.map(({ name, version }) => ({ name: recordNameOf('triggers', name), version })),
    ...workflows.map(({ name, version }) => ({ name: recordNameOf('query', name), version })),
  ];
}
