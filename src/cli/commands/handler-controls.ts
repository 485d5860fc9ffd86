// `pulsework pause`, `resume`, `release` and `skip`: control a handler on all workers.
import type { Command } from 'commander';
import { pluralizeCount } from '../../core/base/pluralize.js';
import type { HandlerRow } from '../../operations/workers/status-summary.js';
import { sendCommand, type CommandResult } from '../../operations/workers/worker-commands.js';
import type { CommandAction, BlockedKeySelection } from '../../runtime/status/report-types.js';
import { parseDurationMs } from '../arguments.js';
import type { Cli, CommandSpec } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { reportMissingConsumerCheck, watchWorkers, type WorkerWatch } from '../worker-watch.js';
import { findPlan } from '../../operations/workers/status-assessment.js';

type ControlAction = Exclude<CommandAction, { action: 'retry-now' }>;

interface ControlFlags {
  readonly subscription?: string;
  readonly timeout?: number;
  readonly reason?: string;
  readonly all?: boolean;
}

const PAST_TENSE_BY_ACTION = { pause: 'Paused', resume: 'Resumed', release: 'Released', skip: 'Skipped' } as const;

export function addPauseCommand(program: Command, cli: Cli): void {
  addControlCommand(program, cli, 'pause <handler>', {
    description: 'Pause a handler on all workers, including those that start later.',
    examples: ['pulsework pause Billing.charge --reason "gateway incident"'],
  })
    .option('--reason <text>', 'shown with the pause')
    .action((handler: string, flags: ControlFlags) =>
      runControlCommand(cli, handler, flags, () => ({ action: 'pause', reason: flags.reason })),
    );
}

export function addResumeCommand(program: Command, cli: Cli): void {
  addControlCommand(program, cli, 'resume <handler>', {
    description: 'Resume a paused handler on all workers.',
    examples: ['pulsework resume Billing.charge'],
  }).action((handler: string, flags: ControlFlags) =>
    runControlCommand(cli, handler, flags, () => ({ action: 'resume' })),
  );
}

export function addReleaseCommand(program: Command, cli: Cli): void {
  addControlCommand(program, cli, 'release <handler> [key]', {
    description: 'Retry the message that blocks a key, with its attempts reset.',
    examples: ['pulsework release Billing.charge customer-7', 'pulsework release Billing.charge --all'],
  })
    .option('--all', 'release every blocked key of the handler')
    .action((handler: string, key: string | undefined, flags: ControlFlags) => {
      if ((key === undefined) !== (flags.all === true)) throw new CliError('pass either a key or --all', EXIT.usage);
      return runControlCommand(cli, handler, flags, (row) => ({
        action: 'release',
        keys: key === undefined ? { all: true } : selectBlockedKey(row, key),
      }));
    });
}

export function addSkipCommand(program: Command, cli: Cli): void {
  addControlCommand(program, cli, 'skip <handler> <key>', {
    description: 'Apply the "deadLetter" option to the message that blocks a key, so that the key continues.',
    examples: ['pulsework skip Billing.charge customer-7'],
    destructive: true,
  }).action((handler: string, key: string, flags: ControlFlags) =>
    runControlCommand(cli, handler, flags, async (row) => {
      const keys = selectBlockedKey(row, key);
      const message = 'message' in keys ? `message ${keys.message.messageId}` : `the message that blocks ${key}`;
      await cli.confirm(`Skip ${message}? ${handler} dead-letters or drops it, as its "deadLetter" option says.`);
      return { action: 'skip', keys };
    }),
  );
}

function addControlCommand(program: Command, cli: Cli, usage: string, spec: CommandSpec): Command {
  return cli
    .addCommand(program, usage, spec)
    .option('--subscription <name>', "the handler's subscription, if several handlers have its name")
    .option('--timeout <duration>', 'how long to wait for the workers to confirm (default: 10s)', parseDurationMs);
}

async function runControlCommand(
  cli: Cli,
  name: string,
  flags: ControlFlags,
  actionFor: (row: HandlerRow) => ControlAction | Promise<ControlAction>,
): Promise<void> {
  const known = await watchWorkers(cli);
  const row = findHandler(known, name, flags.subscription);
  const { handler, subscription, sources } = row;
  const request = await actionFor(row);
  const options = {
    timeoutMs: flags.timeout,
    spec: findPlan(known.plans, row)?.spec,
    // Reading the signal keeps the first Ctrl-C from ending the process.
    onReplaceBacklog: (): void => void cli.interruptSignal,
  };
  const result = await sendCommand(known.watch, { handler, subscription, sources, ...request }, options);
  const { confirmed, unconfirmed, unblocked } = result;
  const { action } = request;
  const isUnblock = 'keys' in request;
  cli.printResult({ handler, subscription, action, ...result }, () => {
    const subject = isUnblock
      ? `${pluralizeCount(unblocked, action === 'skip' ? 'message' : 'key')} of ${handler}`
      : handler;
    const workers = pluralizeCount(confirmed.length + unconfirmed.length, 'worker');
    cli.out.printLine(`${PAST_TENSE_BY_ACTION[action]} ${subject}. ${confirmed.length} of ${workers} confirmed.`);
    for (const worker of confirmed) cli.out.printLine(`  confirmed      ${worker}`);
    for (const { worker, reason } of unconfirmed) cli.out.printLine(`  not confirmed  ${worker}: ${reason}`);
  });
  reportMissingConsumerCheck(cli, result.consumerCheck);
  nameOtherDeployments(cli, known.summary.handlers, row, action);
  explainResult(cli, row, request, result);
}

/** Also sets the exit code. */
function explainResult(cli: Cli, row: HandlerRow, request: CommandAction, result: CommandResult): void {
  const { confirmed, unconfirmed, unblocked } = result;
  const { handler } = row;
  const { action } = request;
  const isUnblock = 'keys' in request;
  if (!isUnblock && (unconfirmed.length > 0 || confirmed.length === 0))
    cli.out.printToStderr(`The ${action} is stored. A worker with "status" applies it when it starts or reconnects.`);
  const foundNothing = isUnblock && unblocked === 0;
  if (isUnblock && unconfirmed.length > 0)
    cli.out.printToStderr(
      `A worker that has not confirmed may still apply the ${action} within a minute. Check "pulsework status" before you repeat it.`,
    );
  else if (foundNothing) cli.out.printToStderr('No worker reported such a blocked key. "pulsework status" lists them.');
  if (unblocked > 0 && row.pause !== undefined)
    cli.out.printToStderr(`${handler} is paused, so the key continues only after "pulsework resume ${handler}".`);
  if (action === 'resume' && row.pause === undefined)
    cli.out.printToStderr(`${handler} was not paused by "pulsework pause". "pulsework status" shows its state.`);
  if (foundNothing || unconfirmed.length > 0) cli.exitCode = EXIT.failed;
}

function nameOtherDeployments({ out }: Cli, rows: readonly HandlerRow[], own: HandlerRow, action: string): void {
  for (const other of rows)
    if (other !== own && other.handler === own.handler && other.subscription === own.subscription)
      out.printToStderr(`The ${action} does not apply to the ${own.handler} that reads ${other.sources?.join(', ')}.`);
}

function findHandler(
  { summary: { handlers: rows }, plans }: WorkerWatch,
  name: string,
  subscription: string | undefined,
): HandlerRow {
  const named = rows.filter((row) => row.handler === name && (subscription ?? row.subscription) === row.subscription);
  const [only, other] = named;
  if (only !== undefined && other === undefined) return only;
  if (only !== undefined && named.every((row) => row.subscription === only.subscription)) {
    // Without a config, the pause of a handler that no longer runs must not get in the way.
    const [running, second] = named.filter(({ figures }) => figures !== undefined);
    const own = named.find((row) => findPlan(plans, row) !== undefined) ?? (second === undefined ? running : undefined);
    if (own !== undefined) return own;
    throw new CliError(
      `several deployments have a handler "${name}"; pass --config with the config of one`,
      EXIT.usage,
    );
  }
  const known = rows.map((row) => `${row.handler} (${row.subscription})`).join(', ') || 'none';
  throw new CliError(
    only === undefined
      ? `there is no such handler "${name}"; the known handlers and their subscriptions are: ${known}`
      : `several handlers are named "${name}"; pass --subscription with one of: ${named.map((row) => row.subscription).join(', ')}`,
    EXIT.usage,
  );
}

/** Accepts a key or a message id. The reports list only the first keys, so the workers look up any other key. */
function selectBlockedKey({ blockedKeys }: HandlerRow, text: string): BlockedKeySelection {
  const [match, other] = blockedKeys.rows.filter(({ key, messageId }) => key === text || messageId === text);
  if (match === undefined) return { key: text };
  if (other === undefined) return { message: { topic: match.topic, messageId: match.messageId } };
  throw new CliError(`several blocked keys match ${text}; pass a message id from "pulsework status"`, EXIT.usage);
}
