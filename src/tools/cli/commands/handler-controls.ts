// `pulsework pause`, `resume`, `release` and `skip`: control a handler on all workers.
import type { Command } from 'commander';
import { pluralizeCount } from '../../../core/base/pluralize.js';
import { findHandler, selectBlockedKey, selectBlockedMessage } from '../../operations/workers/command-target.js';
import type { HandlerRow } from '../../operations/workers/status-summary.js';
import type { CommandResult } from '../../operations/workers/worker-commands.js';
import type { CommandAction } from '../../../handlers/status/report-types.js';
import { parseDurationMs } from '../arguments.js';
import type { Cli, CommandSpec } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { reportMissingConsumerCheck, watchWorkers } from '../worker-watch.js';

type ControlAction = Exclude<CommandAction, { action: 'retry-now' }>;

interface ControlFlags {
  readonly subscription?: string;
  readonly timeout?: number;
  readonly reason?: string;
  readonly all?: boolean;
  readonly yes?: boolean;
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
  addControlCommand(program, cli, 'skip <handler> <key-or-id>', {
    description: 'Apply the "deadLetter" option to the message that blocks a key, so that the key continues.',
    examples: ['pulsework skip Billing.charge customer-7', 'pulsework skip Billing.charge 12:7:-1 --yes'],
    destructive: true,
  }).action((handler: string, key: string, flags: ControlFlags) =>
    runControlCommand(cli, handler, flags, async (row) => {
      const keys = flags.yes === true ? selectBlockedMessage(row, key) : selectBlockedKey(row, key);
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
  const row = findHandler(known.summary.handlers, known.plans, name, flags.subscription);
  const { handler, subscription } = row;
  const request = await actionFor(row);
  const options = {
    timeoutMs: flags.timeout,
    onReplaceBacklog: (): void => {
      // oxlint-disable-next-line no-unused-expressions -- reading the signal keeps the first Ctrl-C from ending the process
      cli.interruptSignal;
    },
  };
  const result = await known.send(row, request, options);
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
  if (!isUnblock && (unconfirmed.length > 0 || confirmed.length === 0)) {
    cli.out.printToStderr(`The ${action} is stored. A worker with "status" applies it when it starts or reconnects.`);
  }
  const foundNothing = isUnblock && unblocked === 0;
  if (isUnblock && unconfirmed.length > 0) {
    cli.out.printToStderr(
      `A worker that has not confirmed may still apply the ${action} within a minute. Check "pulsework status" before you repeat it.`,
    );
  } else if (foundNothing) {
    cli.out.printToStderr('No worker reported such a blocked key. "pulsework status" lists them.');
  }
  if (unblocked > 0 && row.pause !== undefined) {
    cli.out.printToStderr(`${handler} is paused, so the key continues only after "pulsework resume ${handler}".`);
  }
  if (action === 'resume' && row.pause === undefined) {
    cli.out.printToStderr(`${handler} was not paused by "pulsework pause". "pulsework status" shows its state.`);
  }
  if (foundNothing || unconfirmed.length > 0) cli.exitCode = EXIT.failed;
}

function nameOtherDeployments({ out }: Cli, rows: readonly HandlerRow[], own: HandlerRow, action: string): void {
  for (const other of rows) {
    if (other === own || other.handler !== own.handler) continue;
    const difference =
      other.subscription === own.subscription
        ? `that reads ${other.sources?.join(', ')}`
        : `with the subscription "${other.subscription}"`;
    out.printToStderr(`The ${action} does not apply to the ${own.handler} ${difference}.`);
  }
}
