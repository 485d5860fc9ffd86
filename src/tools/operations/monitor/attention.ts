// Lists the problems of an application, most serious first.
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { localName } from '../../../core/message/topic-name.js';
import { affectedWorkflowsOf } from '../../../ports/affected-workflows.js';
import { exactKindOf, type ExactStallKind } from '../../../ports/operation-stall-tracker.js';
import type { StallHealth } from '../../../ports/runtime-view.js';
import type { KnownWorker } from '../workers/worker-status-watcher.js';
import type { ReadResult } from './cached-read.js';
import { buildTableItems } from './table-figures.js';
import type {
  AttentionItem,
  DeadLetterCount,
  HandlerSummary,
  OutboxFigures,
  TableFigures,
  WaitRow,
  WorkerScope,
  WorkerShare,
  WorkflowProblem,
} from './types.js';
import { buildLongWaitItems, buildWorkflowStallItems } from './workflow-items.js';

type HandlerFacts = Pick<HandlerSummary, 'name' | 'label' | 'status' | 'worker'>;

export interface AttentionInputs {
  readonly handlers: readonly HandlerFacts[];
  readonly stalls: readonly StallHealth[];
  readonly outbox: OutboxFigures | undefined;
  readonly tables: readonly TableFigures[];
  readonly workerScope: WorkerScope;
  readonly workers: readonly KnownWorker[];
  /** Why the broker does not answer this process. */
  readonly connectionError: string | undefined;
  /** Why the reports of the workers cannot be read. */
  readonly statusReadError: string | undefined;
  readonly brokerError: string | undefined;
  readonly deadLetters: ReadResult<readonly DeadLetterCount[] | undefined>;
  readonly workflows: ReadResult<readonly WorkflowProblem[]>;
  readonly workflowWaits?: readonly WaitRow[] | undefined;
  /** The most common reason of a handler's recent permanent failures. */
  readonly deadLetterCauseOf: (handler: string) => string | undefined;
  /** Redacts a text that belongs to no single handler. */
  readonly redactText: (text: string) => string;
}

const STALL_TITLES: Readonly<Record<ExactStallKind, string>> = {
  connection: 'The broker connection is down',
  publish: 'Publishing is stalled',
  'unacked-limit': 'Unacknowledged messages are blocking delivery',
  'unreadable-entry': 'An entry cannot be read',
  storage: 'A store is failing',
  paused: 'A subscription is paused',
  'slow-call': 'A call is not returning',
  workflow: 'Workflows are not making progress',
  'missing-release': 'Workflows wait for another release',
  table: 'A table is out of date',
  'stranded-retries': 'Retries are stranded in an old retry topic',
};

export function buildAttentionItems(inputs: AttentionInputs): AttentionItem[] {
  const { redactText, workflowWaits = [] } = inputs;
  // A cause that stalls many handlers appears once.
  const shared = inputs.stalls.filter(({ kind, subscription }) => kind === 'connection' || subscription === undefined);
  const reasons = new Set(shared.map(({ reason }) => redactText(reason)));
  const items = [
    ...buildStallItems(
      shared.filter((stall) => affectedWorkflowsOf(stall) === undefined),
      inputs,
    ),
    ...buildWorkflowStallItems(shared, workflowWaits, redactText),
    ...buildReadErrorItems(inputs),
    ...inputs.handlers.flatMap(buildHandlerItems).filter(({ cause }) => !reasons.has(redactText(cause))),
    ...inputs.handlers.flatMap((handler) => buildFullBufferItems(handler, inputs.workerScope)),
    ...buildWorkerItems(inputs),
    ...buildOutboxItems(inputs),
    ...inputs.tables.flatMap((table) => buildTableItems(table, inputs.workerScope)),
    ...workflowWaits.flatMap(buildLongWaitItems),
    ...(inputs.workflows.value ?? []).map(buildWorkflowItem),
    ...(inputs.deadLetters.value ?? []).flatMap((queue) => buildDeadLetterItems(queue, inputs)),
  ];
  return items.sort((a, b) => Number(b.level === 'error') - Number(a.level === 'error'));
}

function buildStallItems(
  stalls: readonly StallHealth[],
  { redactText, workerScope, workers }: AttentionInputs,
): AttentionItem[] {
  const items = Object.entries(STALL_TITLES).flatMap(([kind, title]): AttentionItem | [] => {
    const [first, ...others] = new Set(
      stalls.filter((stall) => exactKindOf(stall) === kind).map(({ reason }) => reason),
    );
    if (first === undefined) return [];
    const cause = redactText(first) + (others.length === 0 ? '' : ` (and ${others.length} more)`);
    return {
      id: `stall ${kind}`,
      level: 'error',
      title,
      cause,
      scope: workerScope,
      share: shareOfStalledWorkers(workers, kind),
    };
  });
  return items.filter((item) => items.find(({ cause }) => cause === item.cause) === item);
}

function shareOfStalledWorkers(workers: readonly KnownWorker[], kind: string): WorkerShare | undefined {
  const affected = workers.filter(
    ({ isMissing, report }) => !isMissing && report.stalls.some((stall) => exactKindOf(stall) === kind),
  ).length;
  return affected === workers.length ? undefined : { affected, total: workers.length };
}

function buildReadErrorItems(inputs: AttentionInputs): AttentionItem[] {
  const { connectionError, statusReadError, brokerError, deadLetters, workflows, stalls, redactText } = inputs;
  const hasStall = stalls.some(({ kind }) => kind === 'connection');
  const isConnected = !hasStall && connectionError === undefined;
  return Object.entries({
    'The broker is unreachable': hasStall ? undefined : connectionError,
    'Cannot read the status of the workers': isConnected ? statusReadError : undefined,
    'Cannot read statistics from the broker': isConnected ? brokerError : undefined,
    'Cannot count dead letters': isConnected && brokerError === undefined ? deadLetters.error : undefined,
    'Cannot read the workflow store': workflows.error,
  }).flatMap(([title, error]) =>
    error === undefined ? [] : { id: title, level: 'error', title, cause: redactText(error), scope: 'application' },
  );
}

/** The id of the item about a handler's own status. */
export function handlerItemId(handler: string): string {
  return `handler ${handler}`;
}

function buildHandlerItems({ name, label, status }: HandlerFacts): AttentionItem[] {
  const { level, cause = '', scope, share } = status;
  if (level === 'ok' || level === 'unknown') return [];
  const title = `${label}: ${status.label.toLowerCase()}`;
  return [{ id: handlerItemId(name), level, title, cause, scope, share, target: { view: 'handler', handler: name } }];
}

export function buildFullBufferItems({ name, label, worker }: HandlerFacts, scope: WorkerScope): AttentionItem[] {
  if (worker?.fullBuffer === undefined) return [];
  const { limit, keys } = worker.fullBuffer;
  const contents = keys.map(({ key, waiting }) => `${key} (${pluralizeCount(waiting, 'message')})`).join(', ');
  const reached = limit === 'unacknowledged' ? 'the limit on unacknowledged messages' : `"${limit}"`;
  return [
    {
      id: `buffer ${name}`,
      level: 'warning',
      title: `${label}: buffer full`,
      cause: `Filled by ${contents || 'waiting retries'}. At ${reached}, a worker stops fetching messages for every key.`,
      scope,
      target: { view: 'handler', handler: name },
    },
  ];
}

function buildWorkerItems({ workers, connectionError }: AttentionInputs): AttentionItem[] {
  // No report arrives while this process is disconnected.
  if (connectionError !== undefined) return [];
  const missing = workers.filter(({ isMissing }) => isMissing);
  const uncontrolled = workers.filter(({ isMissing, report }) => !isMissing && report.controlError !== undefined);
  const item = (id: string, affected: readonly KnownWorker[], title: string, cause: string): AttentionItem[] => {
    const example = `${affected.length > 1 ? 'For example, ' : ''}${affected[0]?.report.id} ${cause}`;
    const fixed = { level: 'warning', scope: 'workers', target: { view: 'workers' } } as const;
    return affected.length === 0 ? [] : [{ id, title, cause: example, ...fixed }];
  };
  return [
    ...item(
      'missing workers',
      missing,
      `${pluralizeCount(missing.length, 'worker is', 'workers are')} missing`,
      'stopped reporting without a graceful shutdown.',
    ),
    ...item(
      'uncontrolled workers',
      uncontrolled,
      `${pluralizeCount(uncontrolled.length, 'worker receives', 'workers receive')} no commands`,
      `cannot read the pause state: ${uncontrolled[0]?.report.controlError}`,
    ),
  ];
}

function buildOutboxItems({ outbox }: AttentionInputs): AttentionItem[] {
  return outbox?.problem ? [{ id: 'outbox', level: 'error', ...outbox.problem, scope: 'application' }] : [];
}

function buildWorkflowItem({ workflow, status, count, isCapped, reason }: WorkflowProblem): AttentionItem {
  return {
    id: `workflows ${status} ${workflow}`,
    level: status === 'failed' ? 'warning' : 'error',
    title: `${workflow}: ${isCapped ? 'at least ' : ''}${pluralizeCount(count, `${status} workflow`)}`,
    cause: reason === undefined ? 'Open a workflow to see the cause.' : `${count > 1 ? 'For example: ' : ''}${reason}`,
    scope: 'application',
    target: { view: 'workflows', workflow, status },
  };
}

function buildDeadLetterItems(
  queue: DeadLetterCount,
  { deadLetterCauseOf, handlers: all }: AttentionInputs,
): AttentionItem[] {
  const { topic, subscription, handlers, count = 0 } = queue;
  if (count === 0) return [];
  const handler = handlers.length === 1 ? handlers[0] : undefined;
  const reason = handlers.map(deadLetterCauseOf).find((each) => each !== undefined);
  return [
    {
      id: ['dead-letters', topic, subscription, ...handlers].join(' '),
      level: 'warning',
      title: `${all.find(({ name }) => name === handler)?.label ?? localName(topic)}: ${pluralizeCount(count, 'dead letter')}`,
      cause:
        reason === undefined
          ? `Open ${localName(topic)} to see the errors.`
          : `Most common recent error (possibly redriven or purged since): ${reason}`,
      scope: 'subscription',
      target: { view: 'dead-letters', handler },
    },
  ];
}
