// Decides whether advancing virtual time can still move a workflow on.
import type { EmbeddedBroker } from '../../pulsar/broker/embedded-broker.js';
import { mayOmitWaits, isCommandEntry } from '../../core/formats/workflow-journal.js';
import type { WorkflowRecord, WorkflowStore } from '../../ports/workflow/workflow-store.js';
import type { DeclaredWorkflow } from '../../workflow/define/runnable-workflow.js';
import { isTimeoutExtensionEvent } from '../../workflow/storage/events/timeout-extension.js';
import { isQueuedStep } from '../../workflow/execution/command.js';
import { workflowDeadlineMs } from '../../workflow/worker/commands/workflow-timeout.js';

const MAX_CHECKED_WORKFLOWS = 1_000;

/** Whether a running workflow has a timer, a step timeout or a timeout of its own ahead. */
export async function hasPendingTimer(
  store: WorkflowStore,
  workflows: readonly DeclaredWorkflow[],
  nowMs: number,
): Promise<boolean> {
  for (const record of await store.list({ status: 'running', limit: MAX_CHECKED_WORKFLOWS })) {
    const deadlineMs = deadlineOf(record, workflows);
    if ((deadlineMs ?? 0) > nowMs || record.waits.some(({ untilMs = 0 }) => untilMs > nowMs)) return true;
    const mayBeExtended = deadlineMs !== undefined && (record.wakeMs ?? 0) > nowMs;
    if (mayBeExtended && (await store.inbox(record, 0)).some(isTimeoutExtensionEvent)) return true;
  }
  return false;
}

function deadlineOf(record: WorkflowRecord, workflows: readonly DeclaredWorkflow[]): number | undefined {
  const workflow = workflows.find(({ name, options }) => name === record.name && options.version === record.version);
  const deadlineMs = workflow && workflowDeadlineMs({ workflow, record, timeoutExtensionMs: 0 });
  return deadlineMs === undefined ? undefined : deadlineMs + (workflow?.options.graceMs ?? 0);
}

/** Whether a workflow and its children have no timer, and wait only for signals, conditions and callbacks. */
export async function waitsOnlyForInput(
  store: WorkflowStore,
  workflows: readonly DeclaredWorkflow[],
  record: WorkflowRecord,
): Promise<boolean> {
  const { name, id, waits } = record;
  const isPassive = waits.every(
    ({ command, untilMs }) => untilMs === undefined && ['signal', 'child'].includes(command),
  );
  if (!isPassive || mayOmitWaits(waits) || deadlineOf(record, workflows) !== undefined) return false;
  const awaitedCount = waits.filter(({ command }) => command === 'child').length;
  if (awaitedCount === 0) return true;
  const running = await store.list({ status: 'running', limit: MAX_CHECKED_WORKFLOWS });
  const children = running.filter(({ parent }) => parent?.name === name && parent.id === id);
  const verdicts = await Promise.all(children.map((child) => waitsOnlyForInput(store, workflows, child)));
  return children.length >= awaitedCount && verdicts.every(Boolean);
}

/** Whether a workflow wakes only to repeat a request. The test broker loses nothing, so that would not help. */
export function onlyRepeatsRequests({ waits }: WorkflowRecord): boolean {
  if (waits.some(isQueuedStep)) return false;
  // A full list may omit a timer.
  return !mayOmitWaits(waits) && waits.some(({ command }) => ['step', 'compensate', 'child'].includes(command));
}

/** Whether a workflow wakes only to meet its mistake again. A grace period would end it. */
export function waitsForDeploy(record: WorkflowRecord, workflows: readonly DeclaredWorkflow[]): boolean {
  return record.status === 'blocked' && deadlineOf(record, workflows) === undefined;
}

/** Whether a workflow polls for a result, and some workflow has ended since it last asked. */
export async function hasPromisingPoll(store: WorkflowStore): Promise<boolean> {
  const records = await store.list({ limit: Number.MAX_SAFE_INTEGER });
  const lastEndMs = records.reduce((latest, { endedMs = -Infinity }) => Math.max(latest, endedMs), -Infinity);
  for (const record of records) {
    if (record.status !== 'running' || !record.waits.some(({ command }) => command === 'child')) continue;
    const { journal = [] } = (await store.read(record)) ?? {};
    const latest = new Map(journal.flatMap((entry) => ('at' in entry ? [[entry.at, entry] as const] : [])));
    for (const { at, awaits, name } of journal.filter(isCommandEntry)) {
      const { kind, atMs = Infinity } = latest.get(at) ?? {};
      const isWaiting = record.waits.some((wait) => wait.name === name);
      if (awaits === 'result' && (kind === 'command' || kind === 'attempt') && isWaiting && atMs <= lastEndMs) {
        return true;
      }
    }
  }
  return false;
}

/** Whether a consumer has yet to finish a message, for example one that is delayed or waits for a retry. */
export function hasMessageInProgress(broker: EmbeddedBroker): boolean {
  return broker
    .topics()
    .flatMap((topic) => [...broker.stats(topic).subscriptions.values()])
    .some(({ backlog, consumers }) => backlog > 0 && consumers.length > 0);
}
