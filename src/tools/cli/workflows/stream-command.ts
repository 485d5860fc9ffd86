// `pulsework workflows stream`: prints the chunks of a stream until its workflow ends.
import type { Command } from 'commander';
import { toJson } from '../../operations/json-text.js';
import { requireWorkflowRecord } from '../../operations/workflows/actions.js';
import type { Cli } from '../cli.js';
import { openStoreOnlyWorkflowClient } from './client.js';

export function addStreamCommand(group: Command, cli: Cli): void {
  cli
    .addCommand(group, 'stream <name> <id> <stream>', {
      description: 'Print the chunks of a stream, and follow it until the workflow ends.',
      examples: ['pulsework workflows stream answer chat-1 tokens'],
      connectsToBroker: false,
    })
    .option('--after <cursor>', 'only the events after this one')
    .action(async (name: string, id: string, stream: string, { after }: { readonly after?: string }) => {
      const handle = (await openStoreOnlyWorkflowClient(cli)).handle(name, id);
      await requireWorkflowRecord(handle);
      for await (const event of handle.stream(stream, { after, signal: cli.interruptSignal })) {
        const content = event.kind === 'chunk' ? toJson(event.value) : 'reset';
        cli.printResult(event, () => cli.out.printLine(`${event.cursor}  ${event.source}  ${content}`));
        await cli.out.waitForDrain();
      }
      cli.interruptSignal.throwIfAborted();
    });
}
