// `pulsework publish`: sends JSON or NDJSON to a topic.
import { Readable, addAbortSignal } from 'node:stream';
import { Option, type Command } from 'commander';
import { TransportError } from '../../../core/base/errors.js';
import { closestOptionName } from '../../../core/base/options.js';
import { pluralize } from '../../../core/base/pluralize.js';
import { isNonPersistentTopic, localName, withoutPartition } from '../../../core/message/topic-name.js';
import { subscribesTo } from '../../../core/message/topic-pattern.js';
import {
  findDeclaredTopic,
  hasTable,
  planApplication,
  type ApplicationPlan,
} from '../../operations/application-plan.js';
import {
  describeFailureBeforePublish,
  publishJson,
  type PublishJsonOptions,
  type PublishReport,
  type RecordRange,
} from '../../operations/publish-json.js';
import { InputError } from '../../operations/text-lines.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { nameValueCollector, parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';
import { CliError, EXIT, exitCodeOf } from '../exit-codes.js';
import { createFileOpener } from '../input-file.js';

interface Options extends Pick<PublishJsonOptions, 'key' | 'keyField' | 'split' | 'skip' | 'dryRun' | 'validate'> {
  readonly data?: string;
  readonly raw?: boolean;
  readonly property?: Readonly<Record<string, string>>;
}

export function addPublishCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'publish', {
      description: 'Publish JSON or NDJSON from a file or standard input.',
      examples: [
        'pulsework publish orders orders.ndjson --key-field id',
        `pulsework publish orders --data '{"id":"A-1"}' --property source=cli`,
        'cat orders.json | pulsework publish orders --dry-run',
      ],
    })
    .argument('<topic>', 'a short or full topic name')
    .argument('[file]', 'the input file, or - for standard input', '-')
    .option('-d, --data <json>', 'the input itself, instead of a file')
    .addOption(new Option('-k, --key <key>', 'the key of every message').conflicts('keyField'))
    .option('--key-field <path>', "the field that holds each message's key, such as customer.id")
    .option('-p, --property <name=value>', 'a property of every message; can be repeated', nameValueCollector(cli.out))
    .option('--skip <count>', 'leave out the first records, to continue an earlier run', parsePositiveInteger)
    .option('--no-split', 'publish a JSON array as one message')
    .option('--no-validate', "skip the topic's validator in the config")
    .option('--raw', "store the payloads as given, without the config's plugins")
    .option('--dry-run', 'check the input and publish nothing')
    .action((name: string, file: string, options: Options) => publish(cli, name, file, options));
}

async function publish(cli: Cli, name: string, file: string, options: Options): Promise<void> {
  const { key, keyField, split, skip, dryRun = false, validate, property: properties } = options;
  const open = createInputOpener(cli, file, options.data);
  if (options.raw !== true) await checkNoPluginIsBypassed(cli);
  const topic = await cli.resolveTopicName(name);
  const application = planApplication(await cli.config());
  const declaration = findDeclaredTopic(application, topic);
  const transport = await cli.transport();
  if (declaration === undefined) await warnIfTopicUnknown(cli, topic, application, transport).catch(throwUnpublished);
  const { interruptSignal } = cli;
  const input = { [Symbol.asyncIterator]: () => addAbortSignal(interruptSignal, open())[Symbol.asyncIterator]() };
  const onProgress = (count: number): void => cli.out.showProgress(`${dryRun ? 'Checked' : 'Published'} ${count}`);
  const settings = { key, keyField, split, skip, dryRun, validate, properties };
  const report = await publishJson({
    transport,
    topic,
    declaration,
    handlerPlans: application.plans,
    hasTable: hasTable(application, topic),
    input,
    signal: interruptSignal,
    onProgress,
    ...settings,
  }).catch(throwUnpublished);
  const { failure } = report;
  const shown = { ...report, dryRun, failure: failure && { line: failure.line, message: failure.error.message } };
  cli.printResult(shown, () => printReport(cli, report, dryRun));
  if (failure === undefined) {
    const subject = skip === undefined ? 'the input has' : `--skip ${skip} leaves`;
    if (report.count === 0) cli.out.printToStderr(`warning: ${subject} no records to publish`);
    return;
  }
  const { error, line } = failure;
  const place = line === undefined || error instanceof InputError ? '' : `line ${line}: `;
  if (interruptSignal.aborted) throw new CliError(`interrupted${formatResumeHint(report, skip)}`, EXIT.interrupted);
  const isBadRecord =
    error instanceof InputError || (error instanceof TransportError && error.code === 'MESSAGE_TOO_LARGE');
  const hint = formatResumeHint(report, skip, isBadRecord ? `fix line ${line}, then ` : '');
  throw new CliError(place + error.message + hint, exitCodeOf(error));
}

function throwUnpublished(error: unknown): never {
  if (!(error instanceof TransportError) || error.code !== 'CALL_TIMED_OUT') throw error;
  throw new CliError(`nothing was published: ${describeFailureBeforePublish(error)}`, exitCodeOf(error));
}

/** The input may already have its stored form, as the output of `tail` does, so the command cannot apply plugins. */
async function checkNoPluginIsBypassed(cli: Cli): Promise<void> {
  const { plugins = [] } = await cli.config();
  const bypassed = plugins.find((plugin) => plugin.aroundPublish !== undefined);
  if (bypassed === undefined) return;
  throw new CliError(
    `this command does not run the plugin "${bypassed.name}", which may change payloads; use the dashboard's publish form, or pass --raw to store the payloads as given`,
    EXIT.usage,
  );
}

/** With automatic creation, a misspelled name gives a new topic that nothing reads. */
async function warnIfTopicUnknown(
  { out }: Cli,
  topic: string,
  { plans, topics }: ApplicationPlan,
  transport: WireTransport,
): Promise<void> {
  const isConsumed = plans.some(({ spec, retry }) =>
    [spec, retry?.spec ?? spec].some((each) => subscribesTo(each, topic)),
  );
  if (isConsumed || isNonPersistentTopic(topic) || (await transport.client.inspector.topicExists(topic)) !== false) {
    return;
  }
  // The role may be allowed to publish but not to list.
  const existing = await transport.listTopics(topic.split('/').slice(2, 4).join('/')).catch(() => []);
  const known = [...topics.keys(), ...plans.flatMap(({ spec }) => spec.topics), ...existing.map(withoutPartition)];
  const closest = closestOptionName(localName(topic), known.map(localName));
  const suggestion = known.find((name) => localName(name) === closest);
  const hint = suggestion === undefined ? 'check its name and namespace' : `did you mean ${suggestion}?`;
  out.printToStderr(`warning: ${topic} does not exist and the config does not use it; ${hint}`);
}

function createInputOpener(cli: Cli, file: string, data: string | undefined): () => Readable {
  if (data === undefined) return createFileOpener(cli, file, 'to pass JSON directly, use --data');
  if (file !== '-') throw new CliError('pass a file or --data, not both', EXIT.usage);
  return () => Readable.from([Buffer.from(data)]);
}

function printReport(
  { out }: Cli,
  { topic, count, published, unconfirmed, failure }: PublishReport,
  dryRun: boolean,
): void {
  const messages = `${count} ${pluralize(count, 'message')}`;
  const which = failure === undefined || published.length === 0 ? '' : `: ${formatRecordRanges(published)}`;
  out.printLine(`${dryRun ? 'Would publish' : 'Published'} ${messages} to ${topic}${which}`);
  if (unconfirmed.length > 0) {
    out.printLine(`Sent without confirmation, so possibly stored: ${formatRecordRanges(unconfirmed)}`);
  }
}

function formatRecordRanges(ranges: readonly RecordRange[]): string {
  const span = (noun: string, first: number, last: number): string =>
    first === last ? `${noun} ${first}` : `${noun}s ${first}-${last}`;
  return ranges
    .map(
      (range) =>
        `${span('record', range.firstRecord, range.lastRecord)} (${span('line', range.firstLine, range.lastLine)})`,
    )
    .join(', ');
}

/** Only if the published records have no gap, so that continuing repeats none of them. */
function formatResumeHint({ published, count }: PublishReport, skip = 0, firstStep = ''): string {
  return published.at(-1)?.lastRecord === skip + count
    ? `\nTo continue, ${firstStep}run the command again with --skip ${skip + count}`
    : '';
}
