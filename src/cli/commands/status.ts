// `pulsework status`: every worker, the combined figures of each handler, and the outbox.
import type { Command } from 'commander';
import { toError } from '../../core/base/errors.js';
import { seconds } from '../../core/base/options.js';
import { endsWithin } from '../../core/base/waits.js';
import { DEFAULT_NAMESPACE, retryTopicName } from '../../core/message/topic-name.js';
import { TopicDirectory } from '../../operations/dead-letters/queues.js';
import { retryTopicsOf, type RetryTopicLookup } from '../../operations/messages/retry-topics.js';
import type { ReadResult } from '../../operations/monitor/cached-read.js';
import {
  formatWaitingCount,
  judgeOutbox,
  readOutboxBacklog,
  type StoredBacklog,
} from '../../operations/monitor/outbox-figures.js';
import type { OutboxFigures, WorkerRow } from '../../operations/monitor/types.js';
import { belongsToApplication } from '../../operations/monitor/worker-rows.js';
import { checkConsumers, type ConsumerCheck } from '../../operations/workers/silent-consumers.js';
import type { HandlerRow } from '../../operations/workers/status-summary.js';
import type { BrowsingTransport } from '../../ports/backlog-browsing.js';
import type { OutcomeCounts } from '../../runtime/hooks/outcome-counter.js';
import type { HandlerPlan } from '../../runtime/plan/handler-plan.js';
import { redactAndTruncate } from '../../runtime/status/display-text.js';
import { handlerIdentityOf } from '../../runtime/status/handler-identity.js';
import { systemClock } from '../../system/system-clock.js';
import type { Cli } from '../cli.js';
import { EXIT } from '../exit-codes.js';
import type { Output } from '../output.js';
import { findPlan, reportMissingConsumerCheck, watchWorkers, type WorkerWatch } from '../worker-watch.js';

interface CheckedHandler extends HandlerRow {
  /** The entries on the handler's retry topics. Undefined if the broker did not say. */
  readonly retryBacklog: number | undefined;
  /** Set for a paused handler. */
  readonly consumerCheck: ConsumerCheck | undefined;
}

const OUTBOX_READ_TIMEOUT_MS = seconds(10);
const NUMBER_FORMAT = new Intl.NumberFormat('en-US', { maximumFractionDigits: 1 });

export function addStatusCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'status', {
      description: 'Show every worker and the state of each handler. Needs "status" in the config.',
      examples: ['pulsework status', 'pulsework status --strict --json'],
    })
    .option('--strict', 'fail if a worker is missing, or a handler or the outbox needs attention')
    .action(async ({ strict = false }: { readonly strict?: boolean }) => {
      const known = await watchWorkers(cli);
      const { workers } = known.summary;
      const [handlers, outbox] = await Promise.all([checkHandlers(cli, known), checkOutbox(cli, known)]);
      cli.printResult({ workers, handlers, outbox }, () => {
        printWorkers(cli.out, workers);
        printHandlers(cli.out, handlers);
        if (outbox !== undefined) printOutbox(cli.out, outbox);
      });
      const checks = handlers.map(({ consumerCheck }) => consumerCheck);
      reportMissingConsumerCheck(
        cli,
        checks.find((check) => check?.state === 'failed') ?? checks.find((check) => check?.state === 'skipped'),
      );
      const hasProblem =
        workers.length === 0 ||
        workers.some(({ state, problem }) => state === 'missing' || problem !== undefined) ||
        handlers.some(({ status }) => status.level !== 'ok') ||
        outbox?.problem !== undefined;
      if ((strict && hasProblem) || outbox?.readError !== undefined) cli.exitCode = EXIT.failed;
    });
}

/** Without a config, only retry topics with the default name are found. */
async function countRetryLetters(
  row: HandlerRow,
  plan: HandlerPlan | undefined,
  namespace: string,
  lookup: RetryTopicLookup,
): Promise<number> {
  const { sources = [], subscription } = row;
  const topics =
    plan === undefined
      ? sources.map((source) => retryTopicName(source, subscription))
      : // A role with grants on single topics cannot list the namespace.
        await retryTopicsOf(plan, namespace, lookup).catch(() => plan.retry?.spec.topics);
  let count = 0;
  for (const topic of topics ?? [])
    count += (await lookup.transport.backlogOf?.(topic, subscription).catch(zeroIfNotAllowed)) ?? 0;
  return count;
}

/** `provision` grants no access to the retry topic of a handler that has none. */
function zeroIfNotAllowed(error: unknown): number {
  if ((error as { code?: unknown }).code === 'NOT_ALLOWED') return 0;
  throw error;
}

async function checkHandlers(cli: Cli, { watch, summary, plans }: WorkerWatch): Promise<CheckedHandler[]> {
  const { namespace = DEFAULT_NAMESPACE } = await cli.config();
  const transport = watch.channel.transport as BrowsingTransport;
  const lookup = { transport, directory: new TopicDirectory(transport), signal: new AbortController().signal };
  return Promise.all(
    summary.handlers.map(async (row) => ({
      ...row,
      retryBacklog: await countRetryLetters(row, findPlan(plans, row), namespace, lookup).catch(() => undefined),
      consumerCheck: row.pause && (await checkConsumers(watch, row, findPlan(plans, row)?.spec)),
    })),
  );
}

async function checkOutbox(cli: Cli, { watch, plans }: WorkerWatch): Promise<OutboxFigures | undefined> {
  const handlers = plans.map(handlerIdentityOf);
  const reports = watch
    .workers()
    .filter((worker) => !worker.isMissing && (plans.length === 0 || belongsToApplication(worker, handlers)))
    .flatMap(({ report }) => report.outbox ?? []);
  return judgeOutbox(await readOutboxTable(cli), reports, (text) => redactAndTruncate(text, plans));
}

async function readOutboxTable(cli: Cli): Promise<ReadResult<StoredBacklog> | undefined> {
  const { outbox } = await cli.config();
  if (outbox === undefined) return undefined;
  const reading = readOutboxBacklog(outbox.store, systemClock, false).then(
    (value) => ({ value }),
    (error: unknown) => ({ error: toError(error).message }),
  );
  if (await endsWithin(systemClock, reading, OUTBOX_READ_TIMEOUT_MS)) return reading;
  return { error: `the database did not answer within ${OUTBOX_READ_TIMEOUT_MS / 1_000} s` };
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
  if (problem !== undefined) out.printLine(`${problem.title}: ${problem.cause}`);
  const unread = readError ?? skipped;
  if (unread !== undefined && unread !== problem?.cause) out.printLine(`The outbox table was not read: ${unread}`);
}

function printWorkers(out: Output, workers: readonly WorkerRow[]): void {
  if (workers.length === 0) return out.printLine('No worker has reported in the last 5 minutes.');
  out.printTable(
    ['WORKER', 'STATE', 'VERSION', 'PULSEWORK', 'STARTED', 'LAST REPORT', 'PROBLEM'],
    workers.map((each) => [
      ...[each.id, each.state, each.version, each.pulseworkVersion],
      ...[formatIsoTime(each.startedMs), formatIsoTime(each.reportedMs), each.problem],
    ]),
  );
}

function printHandlers(out: Output, handlers: readonly CheckedHandler[]): void {
  if (handlers.length === 0) return;
  const nameOf = (row: HandlerRow): string =>
    handlers.some((other) => other !== row && other.handler === row.handler && other.subscription === row.subscription)
      ? `${row.handler} (${row.sources?.[0]})`
      : row.handler;
  const rows = handlers.map((row) => ({ ...row, handler: nameOf(row) }));
  out.printLine();
  out.printTable(
    ['HANDLER', 'STATUS', 'WORKERS', 'RUNS/S', 'FAILURES/S', 'P99 MS', 'WAITING RETRIES', 'BLOCKED KEYS'],
    rows.map(({ handler, status, figures, retryBacklog }) => [
      ...[handler, status.label.toLowerCase(), figures?.workers ?? 0],
      ...[
        figures && sumOutcomeCounts(figures.perSecond),
        figures && figures.perSecond.retried + figures.perSecond.failed,
      ]
        .concat(
          figures?.latency?.p99Ms,
          figures && retryBacklog !== undefined ? figures.waitingRetries + retryBacklog : retryBacklog || undefined,
          figures?.blockedKeys,
        )
        .map((value) => (value === undefined ? undefined : NUMBER_FORMAT.format(value))),
    ]),
  );
  for (const { handler, status, pause, blockedKeys, consumerCheck } of rows.filter(
    (each) => each.status.level !== 'ok',
  )) {
    out.printLine();
    out.printLine(`${handler}: ${status.cause ?? status.label}`);
    if (pause !== undefined)
      out.printLine(`  paused at ${formatIsoTime(pause.atMs)}: ${pause.reason ?? 'no reason given'}`);
    for (const name of consumerCheck?.state === 'checked' ? consumerCheck.silentConsumers : [])
      out.printLine(`  the consumer ${name} reports no status, so it is not paused`);
    for (const { key, messageId, worker, reason } of blockedKeys.rows)
      out.printLine(`  key ${key} is blocked by message ${messageId} on ${worker ?? '-'}: ${reason}`);
    const others = blockedKeys.total - blockedKeys.rows.length;
    if (others > 0) out.printLine(`  and ${NUMBER_FORMAT.format(others)} more`);
  }
}

function sumOutcomeCounts({ succeeded, skipped, deferred, retried, failed }: OutcomeCounts): number {
  return succeeded + skipped + deferred + retried + failed;
}

function formatIsoTime(ms: number): string {
  return new Date(ms).toISOString().replace(/\.\d+Z$/, 'Z');
}
