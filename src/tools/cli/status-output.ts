// Prints the result of `pulsework status`.
import { handlerItemId } from '../operations/monitor/attention.js';
import type { BacklogTrend } from '../operations/monitor/backlog-trend.js';
import { formatWaitingCount } from '../operations/monitor/outbox-figures.js';
import type { AttentionItem, OutboxFigures, WaitRow, WorkerRow } from '../operations/monitor/types.js';
import { formatWait } from '../operations/monitor/waiting.js';
import type { ConsumerCheck } from '../operations/workers/silent-consumers.js';
import { distinctNameOf, type BacklogFigures } from '../operations/workers/status-assessment.js';
import type { HandlerRow } from '../operations/workers/status-summary.js';
import type { OutcomeCounts } from '../../handlers/hooks/outcome-counter.js';
import type { Output } from './output.js';

export interface CheckedHandler extends HandlerRow {
  /** The entries on the handler's retry topics. Undefined if the broker did not say. */
  readonly retryBacklog: number | undefined;
  /** Set for a paused handler. */
  readonly consumerCheck: ConsumerCheck | undefined;
}

interface StatusResult {
  readonly workers: readonly WorkerRow[];
  readonly handlers: readonly (CheckedHandler & BacklogFigures)[];
  readonly waiting: readonly WaitRow[];
  readonly outbox: OutboxFigures | undefined;
  readonly problems: readonly AttentionItem[];
}

const NUMBER_FORMAT = new Intl.NumberFormat('en-US', { maximumFractionDigits: 1 });

const PRODUCER_BATCH_NOTE = 'The broker counts a producer batch as one message.';

const WAIT_LABELS: Readonly<Record<WaitRow['reason'], string>> = {
  handler: 'the handler',
  delay: 'a delay or retry',
  worker: 'a worker',
  limit: 'a limit',
  event: 'a step, sleep or signal',
};

export function printStatus(out: Output, { workers, handlers, waiting, outbox, problems }: StatusResult): void {
  const rows = handlers.map((row) => ({ ...row, handler: distinctNameOf(row, handlers) }));
  printWorkers(out, workers);
  printHandlers(out, rows);
  if (waiting.length > 0) printWaiting(out, waiting);
  if (waiting.length > 0 && handlers.some(({ backlog = 0 }) => backlog > 0)) out.printLine(PRODUCER_BATCH_NOTE);
  if (outbox !== undefined) printOutbox(out, outbox);
  printProblems(out, problems, rows);
}

function printWaiting(out: Output, rows: readonly WaitRow[]): void {
  out.printLine();
  out.printTable(
    ['WAITING', 'FOR', 'COUNT', 'OLDEST'],
    rows.map(({ label, reason, count, isUpperBound, oldestMs, isPaused }) => [
      label,
      WAIT_LABELS[reason],
      count ? `${isUpperBound ? 'up to ' : ''}${NUMBER_FORMAT.format(count)}` : undefined,
      isPaused ? 'paused' : oldestMs === undefined ? undefined : formatWait(oldestMs),
    ]),
  );
}

function printOutbox(out: Output, { backlog, skipped, readError, problem }: OutboxFigures): void {
  out.printLine();
  if (backlog !== undefined) {
    const { waiting, refused, oldestAgeMs } = backlog;
    const oldest = oldestAgeMs === undefined ? '' : `, the oldest for ${NUMBER_FORMAT.format(oldestAgeMs / 1_000)} s`;
    out.printLine(
      `Outbox: ${formatWaitingCount(waiting)} waiting${oldest}; ${NUMBER_FORMAT.format(refused)} rejected.`,
    );
  }
  const unread = readError ?? skipped;
  if (unread !== undefined && unread !== problem?.cause) out.printLine(`The outbox table was not read: ${unread}`);
}

function printWorkers(out: Output, workers: readonly WorkerRow[]): void {
  if (workers.length === 0) return out.printLine('No worker has reported in the last 5 minutes.');
  out.printTable(
    ['WORKER', 'STATE', 'VERSION', 'PULSEWORK', 'STARTED', 'LAST REPORT', 'PROBLEM'],
    workers.map((each) => [
      each.id,
      each.state,
      each.version,
      each.pulseworkVersion,
      formatIsoTime(each.startedMs),
      formatIsoTime(each.reportedMs),
      each.problem,
    ]),
  );
}

function printHandlers(out: Output, rows: StatusResult['handlers']): void {
  if (rows.length === 0) return;
  out.printLine();
  out.printTable(
    [
      'HANDLER',
      'STATUS',
      'WORKERS',
      'BACKLOG',
      'TREND',
      'RUNS/S',
      'FAILURES/S',
      'P99 MS',
      'WAITING RETRIES',
      'BLOCKED KEYS',
    ],
    rows.map(({ handler, status, figures, backlog, backlogTrend, retryBacklog }) =>
      [
        handler,
        status.label.toLowerCase(),
        figures?.workers ?? 0,
        backlog,
        backlogTrend && formatTrend(backlogTrend),
        figures && sumOutcomeCounts(figures.perSecond),
        figures && figures.perSecond.retried + figures.perSecond.failed,
        figures?.latency?.p99Ms,
        figures && retryBacklog !== undefined ? figures.waitingRetries + retryBacklog : retryBacklog || undefined,
        figures?.blockedKeys,
      ].map((value) => (typeof value === 'number' ? NUMBER_FORMAT.format(value) : value)),
    ),
  );
}

function formatTrend({ change, overMs }: BacklogTrend): string {
  if (change === 0) return 'steady';
  return `${change > 0 ? '+' : ''}${NUMBER_FORMAT.format(change)} in ${Math.max(1, Math.round(overMs / 1_000))} s`;
}

function printProblems(out: Output, problems: readonly AttentionItem[], rows: readonly CheckedHandler[]): void {
  const unexplained = new Set(rows);
  const print = (headline: string, details: readonly string[]): void =>
    ['', headline, ...details.map((line) => `  ${line}`)].forEach((line) => out.printLine(line));
  for (const { id, title, cause, target } of problems) {
    const row = [...unexplained].find(({ handler }) => id === handlerItemId(handler));
    if (row !== undefined) unexplained.delete(row);
    print(`${title}${title.includes(': ') ? '.' : ':'} ${cause}`, row ? detailsOf(row) : commandsFor(target));
  }
  // A stall of many handlers is one problem, which must not hide their pauses.
  for (const row of unexplained) if (detailsOf(row).length > 0) print(`${row.handler}:`, detailsOf(row));
}

function detailsOf({ pause, blockedKeys, consumerCheck }: CheckedHandler): string[] {
  const silentConsumers = consumerCheck?.state === 'checked' ? consumerCheck.silentConsumers : [];
  const others = blockedKeys.total - blockedKeys.rows.length;
  return [
    ...(pause === undefined ? [] : [`paused at ${formatIsoTime(pause.atMs)}: ${pause.reason ?? 'no reason given'}`]),
    ...silentConsumers.map((name) => `the consumer ${name} reports no status, so it is not paused`),
    ...blockedKeys.rows.map(
      ({ key, messageId, worker, reason }) =>
        `key ${key} is blocked by message ${messageId} on ${worker ?? '-'}: ${reason}`,
    ),
    ...(others > 0 ? [`and ${NUMBER_FORMAT.format(others)} more`] : []),
  ];
}

/** The counterpart of the problem's link in the dashboard. */
function commandsFor(target: AttentionItem['target']): string[] {
  if (target?.view === 'workflows') return [`pulsework workflows list ${target.workflow} --status ${target.status}`];
  return target?.view === 'dead-letters' ? ['pulsework dead-letters list'] : [];
}

function sumOutcomeCounts({ succeeded, skipped, deferred, retried, failed }: OutcomeCounts): number {
  return succeeded + skipped + deferred + retried + failed;
}

function formatIsoTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');
}
