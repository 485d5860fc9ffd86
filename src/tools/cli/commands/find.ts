// `pulsework find`: what became of a message.
import type { Command } from 'commander';
import type { FindOptions, MessageStory } from '../../operations/messages/types.js';
import { parsePointInTime, parsePositiveInteger } from '../arguments.js';
import type { Cli } from '../cli.js';
import { openMessages, reportFindings } from '../open-messages.js';

export function addFindCommand(program: Command, cli: Cli): void {
  cli
    .addCommand(program, 'find <key-or-id>', {
      description: 'Show what each handler has done with a message. Also takes a workflow id.',
      examples: ['pulsework find order-7', 'pulsework find 12:7:-1 --since 3d'],
    })
    .option('--since <time>', 'only published from this time on (default: 24h before --until)', parsePointInTime)
    .option('--until <time>', 'only published before this time', parsePointInTime)
    .option('--topic <topic>', 'only this topic (default: the sources of all handlers)')
    .option('--limit <count>', 'show this many of the newest matches (default: 20)', parsePositiveInteger)
    .action(async (term: string, { since, until, topic, limit }: FindOptions) => {
      const messages = await openMessages(cli);
      const result = await messages.find(term, {
        since,
        until,
        limit,
        topic: topic && (await cli.resolveTopicName(topic)),
        signal: cli.interruptSignal,
        onProgress: (scanned) => cli.out.showProgress(`Scanned ${scanned}`),
      });
      const { scanned, sinceMs, untilMs, notes, isComplete, messages: stories, workflows = [] } = result;
      cli.printResult(result, () => {
        for (const story of stories) printStory(cli, story);
        const printed = stories.flatMap((story) => story.workflows.map(formatWorkflow));
        for (const line of workflows.map(formatWorkflow)) if (!printed.includes(line)) cli.out.printLine(line);
      });
      cli.out.printToStderr(
        `Found ${stories.length} of ${scanned} messages from ${new Date(sinceMs).toISOString()} to ${new Date(untilMs).toISOString()}.`,
      );
      reportFindings(cli, { notes, isComplete: isComplete && stories.length + workflows.length > 0 });
    });
}

function printStory({ out }: Cli, story: MessageStory): void {
  const { publishTimeMs, handlers, workflows } = story;
  const published =
    publishTimeMs === undefined ? 'outside the range, or no longer retained' : new Date(publishTimeMs).toISOString();
  const fields = { Message: story.id, Topic: story.topic, Key: story.key, Published: published, Trace: story.traceId };
  for (const [label, value] of Object.entries(fields)) if (value !== undefined) out.printLine(label.padEnd(11) + value);
  for (const workflow of workflows) out.printLine(formatWorkflow(workflow));
  out.printTable(
    ['HANDLER', 'STATE', 'DEAD LETTER', 'DETAIL'],
    handlers.map(({ handler, state, deadLetterId, detail }) => [handler, state, deadLetterId, detail]),
  );
  out.printLine();
}

function formatWorkflow({ name, id, status }: MessageStory['workflows'][number]): string {
  return `Workflow   ${name} ${id}: ${status}`;
}
