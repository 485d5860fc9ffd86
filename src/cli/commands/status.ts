// `pulsework status`: every worker, and the combined figures of each handler.
import type { Command } from 'commander';
import type { WorkerRow } from '../../operations/monitor/types.js';
import type { HandlerRow } from '../../operations/workers/status-summary.js';
import type { OutcomeCounts } from '../../runtime/hooks/outcome-counter.js';
import type { Cli } from '../cli.js';
import { EXIT } from '../exit-codes.js';
import type { Output } from '../output.js';
import { watchWorkers } from '../worker-watch.js';

const NUMBER_FORMAT = new Intl.NumberFormat('en-US', { maximumFractionDigits: 1 });

export function addStatusCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'status', {
      description: 'Show every worker and the state of each handler. Needs "status" in the config.',
      examples: ['pulsework status', 'pulsework status --strict --json'],
    })
    .option('--strict', 'fail if a worker is missing or a handler needs attention')
    .action(async ({ strict = false }: { readonly strict?: boolean }) => {
      const { summary } = await watchWorkers(cli);
      const { workers, handlers } = summary;
      cli.printResult(summary, () => {
        printWorkers(cli.out, workers);
        printHandlers(cli.out, handlers);
      });
      const hasProblem =
        workers.length === 0 ||
        workers.some(({ state, problem }) => state === 'missing' || problem !== undefined) ||
        handlers.some(({ status }) => status.level !== 'ok');
      if (strict && hasProblem) cli.exitCode = EXIT.failed;
    });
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

function printHandlers(out: Output, handlers: readonly HandlerRow[]): void {
  if (handlers.length === 0) return;
  out.printLine();
  out.printTable(
    ['HANDLER', 'STATUS', 'WORKERS', 'RUNS/S', 'FAILURES/S', 'P99 MS', 'WAITING RETRIES', 'BLOCKED KEYS'],
    handlers.map(({ handler, status, figures }) => [
      ...[handler, status.label.toLowerCase(), figures?.workers ?? 0],
      ...[
        figures && sumOutcomeCounts(figures.perSecond),
        figures && figures.perSecond.retried + figures.perSecond.failed,
      ]
        .concat(figures?.latency?.p99Ms, figures?.waitingRetries, figures?.blockedKeys)
        .map((value) => (value === undefined ? undefined : NUMBER_FORMAT.format(value))),
    ]),
  );
  for (const { handler, status, pause, blockedKeys } of handlers.filter((each) => each.status.level !== 'ok')) {
    out.printLine();
    out.printLine(`${handler}: ${status.cause ?? status.label}`);
    if (pause !== undefined)
      out.printLine(`  paused at ${formatIsoTime(pause.atMs)}: ${pause.reason ?? 'no reason given'}`);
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
