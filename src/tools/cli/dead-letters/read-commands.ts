// `pulsework dead-letters list | show | groups`.
import type { Command } from 'commander';
import { DEAD_LETTER_PROPERTIES } from '../../../core/outcome/dead-letter.js';
import { CAUSE_CHAIN_PROPERTY } from '../../../core/outcome/failure-properties.js';
import { MASKS_FINGERPRINTS } from '../../operations/dead-letters/query.js';
import type { DeadLetter } from '../../operations/dead-letters/types.js';
import { maskText } from '../../operations/mask-text.js';
import { maskTexts } from '../../operations/masked-texts.js';
import { moveUserFramesFirst } from '../../operations/stack-trace.js';
import type { Cli } from '../cli.js';
import { CliError } from '../exit-codes.js';
import { toJson } from '../../operations/json-text.js';
import { readDisplayRule } from '../masking.js';
import type { Output } from '../output.js';
import {
  formatDeadLetterCount,
  openDeadLetters,
  queryFromFlags,
  addFilterOptions,
  addTopicOptions,
  type SelectionFlags,
} from './selection.js';

const LIST_LIMIT = 50;
const ROWS_PER_TABLE = 1_000;
const MAX_CELL_LENGTH = 60;
const MAX_HANDLER_NAME_LENGTH = 300;
const NO_MATCHES_TEXT = 'No dead letters match.';

export function addReadCommands(group: Command, cli: Cli): void {
  const command = (usage: string, description: string, examples: readonly string[]): Command =>
    cli.addCommand(group, usage, { description, examples: examples.map((text) => `pulsework dead-letters ${text}`) });
  addFilterOptions(
    command('list', 'List dead letters without removing them.', [
      'list --handler Billing.charge --since 2h',
      'list --topic orders-billing-DLQ --subscription billing',
    ]),
    LIST_LIMIT,
  ).action((flags: SelectionFlags) => list(cli, flags));
  addTopicOptions(command('show <id>', 'Show the payload and the stack trace of a letter.', ['show 12:7:-1'])).action(
    (id: string, flags: SelectionFlags) => show(cli, id, flags),
  );
  addFilterOptions(command('groups', 'Count letters by handler, cause and fingerprint.', ['groups --since 1d'])).action(
    (flags: SelectionFlags) => printDeadLetterGroups(cli, flags),
  );
}

async function list(cli: Cli, flags: SelectionFlags): Promise<void> {
  const rows: (string | undefined)[][] = [];
  const flush = (): void => cli.out.printTable(['ID', 'FAILED', 'HANDLER', 'CAUSE', 'KEY', 'REASON'], rows.splice(0));
  const rule = await readDisplayRule(cli);
  let count = 0;
  for await (const letter of (await openDeadLetters(cli)).list(queryFromFlags(cli, flags))) {
    const { id, failedAtMs, handler } = letter;
    const { cause, key, reason } = maskTexts({ cause: letter.cause, key: letter.key, reason: letter.reason }, rule);
    count += 1;
    cli.printResult(
      letter,
      () =>
        void rows.push([
          id,
          formatIsoTime(failedAtMs),
          truncateCell(handler, MAX_HANDLER_NAME_LENGTH),
          truncateCell(cause),
          truncateCell(key),
          truncateCell(reason),
        ]),
    );
    if (rows.length === ROWS_PER_TABLE) flush();
    await cli.out.waitForDrain();
  }
  if (rows.length > 0) flush();
  if (count === 0) cli.out.printToStderr(NO_MATCHES_TEXT);
  if (count === flags.limit) {
    cli.out.printToStderr(`Stopped after ${formatDeadLetterCount(count)}. Raise --limit, or use "groups".`);
  }
}

async function show(cli: Cli, id: string, flags: SelectionFlags): Promise<void> {
  const letters = await openDeadLetters(cli);
  const query = queryFromFlags(cli, flags);
  let isFound = false;
  for await (const letter of letters.list({ ...query, ids: await letters.resolveIds([id], query) })) {
    if (isFound && !cli.isJsonOutput) cli.out.printLine();
    cli.printResult(letter, () => printLetter(cli.out, letter));
    isFound = true;
  }
  if (!isFound) throw new CliError(`found no dead letter ${id}; it may have been redriven or purged`);
}

function printLetter(out: Output, letter: DeadLetter): void {
  const own = Object.entries(letter.properties).filter(([name]) => !DEAD_LETTER_PROPERTIES.includes(name));
  const fields = {
    Id: letter.id,
    Topic: letter.topic,
    'Original topic': letter.originTopic,
    'Original id': letter.originId,
    Handler: letter.handler,
    Subscription: letter.subscription,
    Failed: formatIsoTime(letter.failedAtMs),
    Cause: letter.cause,
    Reason: letter.reason,
    'Caused by': letter.properties[CAUSE_CHAIN_PROPERTY],
    Fingerprint: letter.fingerprint,
    Attempts: letter.attempts,
    Redrives: letter.redrives,
    Trace: letter.traceId,
    Key: letter.key,
    Properties: own.length === 0 ? undefined : toJson(Object.fromEntries(own)),
    Schema: letter.schema?.type,
    'Payload error': letter.payloadError,
    Payload: letter.payloadError === undefined ? toJson(letter.payload) : formatBytesAsText(letter.bytes),
  };
  for (const [name, value] of Object.entries(fields)) {
    if (value !== undefined) out.printLine(name.padEnd(16) + String(value));
  }
  if (letter.stack !== undefined) out.printMultiline(`\n${moveUserFramesFirst(letter.stack)}`);
}

async function printDeadLetterGroups(cli: Cli, flags: SelectionFlags): Promise<void> {
  const query = { ...queryFromFlags(cli, flags), ...(!cli.isJsonOutput && { [MASKS_FINGERPRINTS]: true }) };
  const { groups: found, ungrouped } = await (await openDeadLetters(cli)).groups(query);
  const rule = await readDisplayRule(cli);
  if (found.length === 0) cli.out.printToStderr(NO_MATCHES_TEXT);
  else if (cli.isJsonOutput) for (const group of found) cli.out.printJson(group);
  else {
    cli.out.printTable(
      ['COUNT', 'HANDLER', 'CAUSE', 'LAST FAILED', 'EXAMPLE', 'FINGERPRINT', 'REASON'],
      found.map(({ count, handler, cause, lastFailedAtMs, exampleId, fingerprint, reason }) => [
        count,
        truncateCell(handler, MAX_HANDLER_NAME_LENGTH),
        truncateCell(maskText(cause, rule)),
        formatIsoTime(lastFailedAtMs),
        exampleId,
        fingerprint,
        truncateCell(reason && maskText(reason, rule)),
      ]),
    );
  }
  if (ungrouped > 0) {
    cli.out.printToStderr(`Too many groups: ${formatDeadLetterCount(ungrouped)} not shown. Add a filter.`);
  }
}

/** Shows the bytes as text if they are valid UTF-8. */
function formatBytesAsText(bytes: Uint8Array | null): string {
  const text = Buffer.from(bytes ?? []).toString();
  return text.includes('\uFFFD') ? toJson(bytes) : text;
}

function formatIsoTime(epochMs: number): string {
  return new Date(epochMs).toISOString().replace(/\.\d+Z$/, 'Z');
}

function truncateCell(text: string | undefined, maxLength = MAX_CELL_LENGTH): string | undefined {
  return text !== undefined && text.length > maxLength ? `${text.slice(0, maxLength - 3)}...` : text;
}
