// `pulsework outbox`: lists, retries or drops the outbox messages that the broker has rejected. It needs only the store.
import type { Command } from 'commander';
import { pluralize } from '../../../core/base/pluralize.js';
import type { Outbox, RefusedMessage } from '../../../handlers/effects/outbox.js';
import { parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT } from '../exit-codes.js';

const DEFAULT_LIST_LIMIT = 100;
const MAX_ROWS_PER_RETRY_OR_DROP = 10_000;

export function addOutboxCommand(program: Command, cli: Cli): void {
  const group = program.command('outbox').description('List, retry or drop rejected outbox messages.');
  cli
    .addCommand(group, 'list', {
      description: 'List the rejected messages, oldest first. Each blocks the later messages of its key.',
      examples: ['pulsework outbox list'],
      connectsToBroker: false,
    })
    .option('--limit <count>', 'the number of messages to list', parsePositiveInteger, DEFAULT_LIST_LIMIT)
    .action(async ({ limit }: { readonly limit: number }) => {
      const messages = await (await openOutbox(cli)).refused({ limit: limit + 1 });
      printRejectedRows(cli, messages.slice(0, limit));
      if (messages.length > limit) cli.out.printToStderr(`There are more than ${limit}; raise --limit to see them.`);
    });
  for (const [action, description] of [
    ['retry', 'Publish rejected messages again, unchanged.'],
    ['drop', 'Delete rejected messages permanently, so that their keys continue.'],
  ] as const) {
    cli
      .addCommand(group, action, {
        description,
        examples: [`pulsework outbox ${action} 41 42`, `pulsework outbox ${action} --all`],
        connectsToBroker: false,
        destructive: action === 'drop',
      })
      .argument('[ids...]', 'ids from "outbox list"', (id, ids: number[]) => [...ids, parsePositiveInteger(id)], [])
      .option('--all', `every message that is rejected now, up to ${MAX_ROWS_PER_RETRY_OR_DROP}`)
      .action((ids: number[], { all = false }: { readonly all?: boolean }) =>
        retryOrDropRejectedRows(cli, action, ids, all),
      );
  }
}

async function openOutbox(cli: Cli): Promise<Outbox> {
  const { outbox } = await cli.loadApplication();
  if (outbox === undefined) throw new CliError('the config has no "outbox"', EXIT.usage);
  await cli.runLifecycleHooks();
  await outbox.open();
  return outbox;
}

async function retryOrDropRejectedRows(
  cli: Cli,
  action: 'retry' | 'drop',
  given: readonly number[],
  all: boolean,
): Promise<void> {
  if (all === given.length > 0) throw new CliError('pass either ids or --all', EXIT.usage);
  const outbox = await openOutbox(cli);
  const ids = all
    ? (await outbox.refused({ limit: MAX_ROWS_PER_RETRY_OR_DROP })).map(({ id }) => id)
    : [...new Set(given)];
  if (ids.length === 0) cli.out.printToStderr('The outbox has no rejected messages.');
  else if (action === 'drop') {
    await cli.confirm(`Delete ${ids.length} rejected outbox ${pluralize(ids.length, 'message')} without publishing?`);
  }
  const changeText = action === 'drop' ? 'dropped' : 'queued again';
  for (const id of ids) {
    const changed = await (action === 'drop' ? outbox.skip(id) : outbox.release(id));
    const text = changed ? changeText : 'not a rejected message';
    cli.printResult({ id, action, changed }, () => cli.out.printLine(`${id}: ${text}`));
    if (!changed) cli.exitCode = EXIT.failed;
  }
}

function printRejectedRows(cli: Cli, messages: readonly RefusedMessage[]): void {
  const rows = messages.map(({ id, topic, key, payload, reason, refusedMs }) => ({
    id,
    topic,
    key: parseKey(key),
    reason,
    payload,
    rejectedAt: new Date(refusedMs).toISOString(),
  }));
  if (cli.isJsonOutput) return rows.forEach((row) => cli.out.printJson(row));
  if (rows.length === 0) return cli.out.printLine('The outbox has no rejected messages.');
  cli.out.printTable(
    ['ID', 'REJECTED', 'TOPIC', 'KEY', 'BYTES', 'REASON'],
    rows.map(({ id, rejectedAt, topic, key, payload, reason }) => [
      id,
      rejectedAt,
      topic,
      typeof key === 'object' ? key.base64 : key,
      payload?.length,
      reason,
    ]),
  );
}

/** The outbox stores a key as JSON. */
function parseKey(json: string | undefined): string | { readonly base64: string } | undefined {
  return json === undefined ? undefined : (JSON.parse(json) as string | { readonly base64: string });
}
