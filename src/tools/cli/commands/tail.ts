// `pulsework tail`: prints the messages of a topic.
import type { Command } from 'commander';
import { keyAsString } from '../../../core/message/message-key.js';
import { findDeclaredTopic, planApplication } from '../../operations/application-plan.js';
import { loadAutoCodec } from '../../../schemas/installed-codec.js';
import { tailTopic, type TailOptions, type TailedMessage } from '../../operations/tail-topic.js';
import { consoleLogger } from '../../../system/console-logger.js';
import { parsePointInTime, parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';
import { toJson } from '../../operations/json-text.js';

interface Options {
  readonly from?: TailOptions['from'];
  readonly follow: boolean;
  readonly limit?: number;
  readonly key?: string;
}

export function addTailCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'tail', {
      description: 'Print the messages of a topic without consuming them.',
      examples: ['pulsework tail orders', 'pulsework tail orders --from 2h --key A-1 --no-follow --json'],
    })
    .argument('<topic>', 'a short or full topic name')
    .option('--from <start>', 'earliest, latest, an age such as 2h, or an ISO time (default: latest)', (text) =>
      text === 'earliest' || text === 'latest' ? text : parsePointInTime(text),
    )
    .option('--no-follow', 'stop at the end of the topic; starts at earliest by default')
    .option('-n, --limit <count>', 'stop after this many messages', parsePositiveInteger)
    .option('-k, --key <key>', 'print only messages with this key')
    .action((name: string, options: Options) => tail(cli, name, options));
}

async function tail(cli: Cli, name: string, options: Options): Promise<void> {
  const { follow, from = follow ? 'latest' : 'earliest', limit = Infinity, key } = options;
  const topic = await cli.resolveTopicName(name);
  const codec = await declaredCodecOf(cli, topic);
  const transport = await cli.transport();
  transport.observe({
    logger: consoleLogger({ level: 'warn', write: (line) => cli.out.printToStderr(line) }),
    stalled: () => () => undefined,
  });
  const { interruptSignal, out } = cli;
  const onOpen = follow ? (): void => out.printToStderr(`Reading ${topic}. Press Ctrl+C to stop.`) : undefined;
  let read = 0;
  let printed = 0;
  for await (const message of tailTopic({
    transport,
    topic,
    from,
    follow,
    signal: interruptSignal,
    onOpen,
    codec,
  })) {
    read += 1;
    out.showProgress(`Read ${read}`);
    if (key !== undefined && keyAsString(message.key) !== key) continue;
    cli.printResult(message, () => out.printLine(formatMessageLine(message)));
    printed += 1;
    if (printed >= limit) return;
    await out.waitForDrain();
  }
  if (!follow) interruptSignal.throwIfAborted();
}

async function declaredCodecOf(cli: Cli, topic: string): Promise<TailOptions['codec']> {
  const declared = findDeclaredTopic(planApplication(await cli.config()), topic)?.codec;
  // The writer's schema shows every field. Only custom codecs and PROTOBUF know more than the registry.
  const knowsMore = declared?.pulsar ? declared.pulsar.schema?.type === 'protobuf' : declared?.writesPlainJson !== true;
  return knowsMore ? declared : loadAutoCodec(declared);
}

function formatMessageLine({ publishTime, id, key, payload, decodeError }: TailedMessage): string {
  const keyText = key === undefined ? '' : `  key=${keyAsString(key)}`;
  const problem = decodeError === undefined ? '' : `  (cannot decode: ${decodeError})`;
  return `${publishTime.toJSON()}  ${id}${keyText}  ${toJson(payload)}${problem}`;
}
