// `pulsework status`: every worker, the combined figures of each handler, the outbox and the problems.
import type { Command } from 'commander';
import { toError } from '../../../core/base/errors.js';
import { seconds } from '../../../core/base/options.js';
import { endsWithin } from '../../../core/base/async/waits.js';
import { maskTexts } from '../../operations/masked-texts.js';
import type { ReadResult } from '../../operations/monitor/cached-read.js';
import { judgeOutbox, readOutboxBacklog, type StoredBacklog } from '../../operations/monitor/outbox-figures.js';
import type { OutboxFigures } from '../../operations/monitor/types.js';
import { belongsToApplication } from '../../operations/monitor/worker-rows.js';
import { checkConsumers } from '../../operations/workers/silent-consumers.js';
import { takeRemoteReadings } from '../../operations/monitor/remote-readings.js';
import { assessStatus, findPlan } from '../../operations/workers/status-assessment.js';
import type { WorkerWatch } from '../../operations/workers/worker-watch.js';
import { redactAndTruncate } from '../../../handlers/status/display-text.js';
import { handlerIdentityOf } from '../../../handlers/status/handler-identity.js';
import { systemClock } from '../../../system/system-clock.js';
import type { Cli } from '../cli.js';
import { EXIT } from '../exit-codes.js';
import { readDisplayRule } from '../masking.js';
import { printStatus, type CheckedHandler } from '../status-output.js';
import { reportMissingConsumerCheck, watchWorkers } from '../worker-watch.js';

const OUTBOX_READ_TIMEOUT_MS = seconds(10);

export function addStatusCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'status', {
      description: 'Show the workers, backlogs and problems. Needs "status" in the config.',
      examples: ['pulsework status', 'pulsework status --strict --json'],
    })
    .option('--strict', 'fail if a worker is missing, or a handler or the outbox needs attention')
    .action(async ({ strict = false }: { readonly strict?: boolean }) => {
      const known = await watchWorkers(cli);
      const {
        watch,
        plans,
        summary: { workers },
      } = known;
      const reporting = watch.workers();
      const config = await cli.config();
      const [handlers, outbox, readings] = await Promise.all([
        checkHandlers(known),
        checkOutbox(cli, known),
        takeRemoteReadings(config, plans, watch.channel.transport),
      ]);
      const result = { workers, ...assessStatus(handlers, { ...readings, workers: reporting, plans, outbox }), outbox };
      const rule = await readDisplayRule(cli);
      cli.printResult(result, () => printStatus(cli.out, maskTexts(result, rule)));
      if (config.workflows?.store.name === 'memory') {
        cli.out.printToStderr("The workflows were not checked, because their store is in the worker's memory.");
      } else if (plans.length === 0) {
        cli.out.printToStderr("Workflows and dead letters were not checked. That needs the application's config.");
      }
      const checks = handlers.map(({ consumerCheck }) => consumerCheck);
      reportMissingConsumerCheck(
        cli,
        checks.find((check) => check?.state === 'failed') ?? checks.find((check) => check?.state === 'skipped'),
      );
      // Probes rely on the exit code, so backlogs, dead letters and single workflows do not affect it.
      const hasProblem =
        workers.length === 0 ||
        workers.some(({ state, problem }) => state === 'missing' || problem !== undefined) ||
        handlers.some(({ status }) => status.level !== 'ok') ||
        outbox?.problem !== undefined;
      if ((strict && hasProblem) || outbox?.readError !== undefined) cli.exitCode = EXIT.failed;
    });
}

function checkHandlers(known: WorkerWatch): Promise<CheckedHandler[]> {
  const { watch, summary, plans } = known;
  return Promise.all(
    summary.handlers.map(async (row) => ({
      ...row,
      retryBacklog: await known.countRetryLetters(row).catch(() => undefined),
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
