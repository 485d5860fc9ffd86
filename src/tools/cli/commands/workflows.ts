// `pulsework workflows`: inspects and controls workflows through a client. It runs no workflow code.
import { Option, type Command } from 'commander';
import { toError } from '../../../core/base/errors.js';
import { hasEnded } from '../../../core/formats/workflow-journal.js';
import {
  checkActionApplies,
  requireRecordOrOutline,
  requireUnusedForkId,
  requireWorkflowRecord,
  parseWorkflowValue,
  performAction,
  type ActionResult,
  type WorkflowAction,
} from '../../operations/workflows/actions.js';
import { describeLeftChildren } from '../../operations/workflows/child-search.js';
import type { WorkflowKey, WorkflowRecord } from '../../../ports/workflow/workflow-store.js';
import { describeKey, wrongStateError } from '../../../workflow/define/workflow-errors.js';
import { parseDurationMs, nameValueCollector, parseFutureTime } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';
import { readAllText } from '../../operations/json-input.js';
import { toJson } from '../../operations/json-text.js';
import { addBulkCommands } from '../workflows/bulk-commands.js';
import { FORCE_HELP, createStepsAtRiskFinder, describeStepsAtRisk } from '../workflows/cancel-warning.js';
import { addClaimCommand } from '../workflows/claim-command.js';
import { addDeleteAllCommand } from '../workflows/delete-all-command.js';
import { addExportCommand } from '../workflows/export-command.js';
import { addListCommand } from '../workflows/list-command.js';
import { addMarkCommands } from '../workflows/mark-commands.js';
import { addPurgeCommand } from '../workflows/purge-command.js';
import { startFromFile } from '../workflows/start-list.js';
import { addStreamCommand } from '../workflows/stream-command.js';
import { openWorkflowClient, openWorkflowOperations, openStoreOnlyWorkflowOperations } from '../workflows/client.js';
import { addPauseCommands } from '../workflows/pause-commands.js';
import { addForkAllCommand } from '../workflows/fork-command.js';
import {
  addRerunOptions,
  choiceOf,
  readRerunWarning,
  reviewRerun,
  type RerunFlags,
} from '../workflows/retry-review.js';
import { reviewStop } from '../workflows/stop-review.js';
import { addShowCommand } from '../workflows/show-command.js';
import { addWakeCommand } from '../workflows/wake-command.js';
import { requireReversible } from '../../operations/workflows/stop-warnings.js';

interface Flags extends RerunFlags {
  readonly attribute?: Readonly<Record<string, string>>;
  readonly file?: string;
  readonly yes?: boolean;
  readonly wait?: boolean;
  readonly timeout?: number;
  readonly startAt?: Date;
  readonly runTimeout?: number;
  readonly replace?: boolean;
  readonly eventId?: string;
  readonly force?: boolean;
  readonly terminate?: boolean;
  readonly children?: boolean;
  readonly fork?: string;
  readonly withSignals?: boolean;
  readonly dryRun?: boolean;
}

export function addWorkflowsCommand(program: Command, cli: Cli): void {
  const group = program.command('workflows').description('Inspect and control workflows.');
  addReadCommands(group, cli);
  addStreamCommand(group, cli);
  addSendCommands(group, cli);
  addWakeCommand(group, cli);
  addRepairCommands(group, cli);
  addMarkCommands(group, cli);
  addBulkCommands(group, cli);
  addForkAllCommand(group, cli);
  addPauseCommands(group, cli);
  addDeleteAllCommand(group, cli);
  addPurgeCommand(group, cli);
  addClaimCommand(group, cli);
}

function addReadCommands(group: Command, cli: Cli): void {
  addListCommand(group, cli);
  addShowCommand(group, cli);
  addExportCommand(group, cli);
}

function addSendCommands(group: Command, cli: Cli): void {
  const startCommand = cli
    .addCommand(group, 'start <name> [id] [input]', {
      description: 'Start a workflow, or all in a file. The input is JSON, or - for standard input.',
      examples: [
        `pulsework workflows start checkout order-1 '{"cents":500}' --wait`,
        'pulsework workflows start checkout --file orders.ndjson',
      ],
    })
    .addOption(
      new Option('--file <file>', 'read one {"id", "input"} object per line, or - for standard input').conflicts([
        'replace',
        'wait',
        'timeout',
      ]),
    )
    .option('--dry-run', 'with --file: check and count the workflows, and start none')
    .option('--attribute <name=value>', 'a search attribute (repeatable)', nameValueCollector(cli.out))
    .option('--start-at <time>', 'delay the workflow until this time, or by this duration', parseFutureTime)
    .option('--run-timeout <duration>', "replace the timeout of the workflow's definition", parseDurationMs)
    .option('--replace', 'cancel an unfinished workflow with this id, and start after it');
  addWaitOptions(startCommand).action((name: string, id: string | undefined, json: string | undefined, flags: Flags) =>
    start(cli, name, id, json, flags),
  );
  const signalCommand = cli
    .addCommand(group, 'signal <name> <id> <signal> [payload]', {
      description: 'Send a signal; the payload is JSON, or - for standard input.',
      examples: [`pulsework workflows signal expense E-7 approved '{"by":"ann"}'`],
    })
    .option('--event-id <id>', 'ignore the signal if one with this id was already sent');
  signalCommand.action(async (name: string, id: string, signal: string, json: string | undefined) => {
    const payload = await readJsonArgument(cli, json);
    await performAndReportAction(
      cli,
      { name, id },
      { kind: 'signal', signal, payload, eventId: signalCommand.opts<Flags>().eventId },
    );
  });
  cli
    .addCommand(group, 'resolve <token> [value]', {
      description: 'Answer a callback; the value is JSON, or - for standard input.',
      examples: [`pulsework workflows resolve "$TOKEN" '{"approved":true}'`],
    })
    .option('--timeout <duration>', 'wait for a worker for at most this time', parseDurationMs)
    .action((token: string, json: string | undefined, flags: Flags) => resolve(cli, token, json, flags));
}

async function start(
  cli: Cli,
  name: string,
  id: string | undefined,
  json: string | undefined,
  flags: Flags,
): Promise<void> {
  const { attribute: attributes, startAt, runTimeout: timeoutMs, file, dryRun = false } = flags;
  const options = { attributes, startAt, timeoutMs };
  if (file !== undefined && id === undefined) return startFromFile(cli, { name, options, file, dryRun });
  if (file !== undefined || id === undefined) throw new CliError('pass either an id or --file', EXIT.usage);
  if (dryRun) throw new CliError('--dry-run needs --file', EXIT.usage);
  const input = await readJsonArgument(cli, json);
  const ifRunning = flags.replace ? 'replace' : 'keep';
  return performAndReportAction(cli, { name, id }, { kind: 'start', ...options, input, ifRunning }, flags);
}

async function resolve(cli: Cli, token: string, json: string | undefined, { timeout }: Flags): Promise<void> {
  const value = await readJsonArgument(cli, json);
  const outcome = await (await openWorkflowClient(cli)).resolve(token, value, { timeoutMs: timeout });
  if (outcome === 'gone') throw new CliError('the callback is gone: it has closed, or the token is wrong');
  const text = outcome === 'accepted' ? 'Answer accepted.' : 'The callback already has an answer, which stays.';
  cli.printResult({ outcome }, () => cli.out.printLine(text));
}

function addRepairCommands(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'cancel <name> <id>', {
      description: 'Cancel a workflow and run its compensations.',
      examples: ['pulsework workflows cancel checkout order-1'],
      destructive: true,
    })
    .addOption(new Option('--force', FORCE_HELP).conflicts('terminate'))
    .option('--terminate', 'end it at once, without compensations')
    .option('--children', 'with --terminate: also end its attached children')
    .option('--dry-run', 'check the workflow and change nothing')
    .action((name: string, id: string, flags: Flags) => cancel(cli, { name, id }, flags));
  const retryCommand = cli
    .addCommand(group, 'retry <name> <id>', {
      description: 'Try a stuck workflow again, restart a failed one, or fork an ended one.',
      examples: [
        'pulsework workflows retry checkout order-1 --wait',
        'pulsework workflows retry checkout order-1 --from ship --fork order-1b',
      ],
      destructive: true,
    })
    .option('--dry-run', 'check the retry, name the work that would run again, and change nothing')
    .option('--force', 'keep a cancelled order whose saga waits; with --from: pass an unfinished compensation')
    .option('--fork <id>', 'start a copy with this id and leave the original unchanged')
    .option('--with-signals', 'give the fork the signals that the original received after --from');
  addWaitOptions(addRerunOptions(retryCommand)).action((name: string, id: string, flags: Flags) =>
    retry(cli, name, id, flags),
  );
  cli
    .addCommand(group, 'delete <name> <id>', {
      description: 'Delete an ended workflow and its history, but not its children.',
      examples: ['pulsework workflows delete checkout order-1'],
      destructive: true,
      connectsToBroker: false,
    })
    .option('--dry-run', 'check the workflow and change nothing')
    .action((name: string, id: string, flags: Flags) => deleteOne(cli, { name, id }, flags));
}

async function cancel(cli: Cli, key: WorkflowKey, { force, terminate, children, dryRun, yes }: Flags): Promise<void> {
  if (children && !terminate) throw new CliError('--children needs --terminate', EXIT.usage);
  const action: WorkflowAction = terminate ? { kind: 'terminate', children } : { kind: 'cancel', force };
  const operations = await openWorkflowOperations(cli);
  const client = operations.clientFor(key.name);
  const record = await requireWorkflowRecord(client.handle(key.name, key.id));
  if (!terminate && !force) await requireReversible(operations, record);
  const finder = createStepsAtRiskFinder(operations, { yes, dryRun });
  const stepsAtRisk = terminate ? [] : await finder.find(key);
  for (const line of describeStepsAtRisk(stepsAtRisk, finder)) cli.out.printToStderr(line);
  const fields = {
    ...(await reviewStop(cli, operations, record, action)),
    ...(stepsAtRisk.length > 0 && { stepsAtRisk }),
  };
  const subject = `workflow ${describeKey(key)}${children ? ' and its attached children' : ''}`;
  const confirm = (): Promise<void> => cli.confirm(`${terminate ? 'Terminate' : 'Cancel'} ${subject}?`);
  if (dryRun === true) previewAction(cli, record, action, fields);
  else await reportAction(cli, { ...(await performAction(client, key, action, confirm)), ...fields });
}

async function deleteOne(cli: Cli, key: WorkflowKey, { dryRun }: Flags): Promise<void> {
  const action = { kind: 'delete' } as const;
  const operations = await openStoreOnlyWorkflowOperations(cli);
  const client = operations.clientFor(key.name);
  const record = await requireRecordOrOutline(client, key);
  const spared = hasEnded(record.status) ? await describeLeftChildren(operations, key) : [];
  for (const note of spared) cli.out.printToStderr(note);
  const fields = spared.length === 0 ? {} : { spared };
  const confirm = ({ status }: WorkflowRecord): Promise<void> =>
    cli.confirm(`Delete the ${status} workflow ${describeKey(key)}?`);
  if (dryRun === true) previewAction(cli, record, action, fields);
  else await reportAction(cli, { ...(await performAction(client, key, action, confirm)), ...fields });
}

function previewAction(cli: Cli, record: WorkflowRecord, action: WorkflowAction, fields?: object): void {
  const { name, id, status } = record;
  checkActionApplies(record, record, action);
  if (action.kind === 'delete' && !hasEnded(status)) {
    throw wrongStateError({ name, id }, `is ${status}; only an ended workflow can be deleted`);
  }
  cli.printResult({ name, id, status, action: action.kind, dryRun: true, ...fields }, () =>
    cli.out.printLine(`Would ${action.kind} the ${status} workflow ${describeKey(record)}.`),
  );
}

function addWaitOptions(command: Command): Command {
  const timeout = new Option('--timeout <duration>', 'wait for at most this time').argParser(parseDurationMs);
  return command.option('--wait', 'wait for the result and print it').addOption(timeout.implies({ wait: true }));
}

async function retry(cli: Cli, name: string, id: string, flags: Flags): Promise<void> {
  const choice = { ...choiceOf(flags), ...(flags.force === true && { force: true }) };
  const { withSignals } = flags;
  if (withSignals && flags.fork === undefined) throw new CliError('--with-signals needs --fork', EXIT.usage);
  const action: WorkflowAction =
    flags.fork === undefined ? { kind: 'retry', ...choice } : { kind: 'fork', id: flags.fork, ...choice, withSignals };
  const client = await openWorkflowClient(cli);
  const record = await requireWorkflowRecord(client.handle(name, id));
  if (flags.fork !== undefined) await requireUnusedForkId(client, { name, id: flags.fork });
  if (flags.dryRun === true) {
    const { restart, text: repeats, newKeys, hasDamage } = await readRerunWarning(cli, client, record, action);
    for (const warning of [restart, newKeys]) if (warning !== undefined) cli.out.printToStderr(warning);
    if (hasDamage === true) cli.exitCode = EXIT.failed;
    cli.printResult({ name, id, repeats, newKeys }, () =>
      cli.out.printLine(repeats ?? 'Only failed and undone work would run again.'),
    );
    return;
  }
  await reviewRerun(cli, client, record, action);
  // The workflow may have changed while the operator read the warning.
  const target = cli.isInteractive ? record : { name, id };
  return reportAction(cli, await performAction(client, target, action), flags);
}

async function performAndReportAction(
  cli: Cli,
  key: WorkflowKey,
  action: WorkflowAction,
  flags?: Flags,
): Promise<void> {
  await reportAction(cli, await performAction(await openWorkflowClient(cli), key, action), flags);
}

async function reportAction(
  cli: Cli,
  { handle, outcome: action, ...fields }: ActionResult,
  { wait, timeout }: Flags = {},
): Promise<void> {
  const about = { name: handle.name, id: handle.id, action, ...fields };
  const message = `Workflow ${describeKey(handle)}: ${action}.`;
  if (!wait) {
    cli.printResult(about, () => cli.out.printLine(message));
    return;
  }
  cli.out.printToStderr(`${message} Waiting for its result.`);
  const result = await handle.result({ timeoutMs: timeout });
  cli.printResult({ ...about, result }, () => cli.out.printLine(toJson(result)));
}

async function readJsonArgument(cli: Cli, json: string | undefined): Promise<unknown> {
  if (json === undefined) return undefined;
  try {
    return parseWorkflowValue(json === '-' ? await readAllText(cli.host.stdin) : json);
  } catch (error) {
    throw new CliError(`cannot read the value as JSON: ${toError(error).message}`, EXIT.usage);
  }
}
