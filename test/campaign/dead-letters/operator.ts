// One operator process: a `pulsework dead-letters` command, a bare reader, or a paced redrive that expects to be killed.
import { openSync, writeSync } from 'node:fs';
import { addDeadLettersCommand } from '../../../src/tools/cli/commands/dead-letters.js';
import { consoleLogger, defineHandler, success } from '../../../src/index.js';
import { DeadLetters, type RedriveOptions } from '../../../src/operations.js';
import { wire } from '../../../src/wire.js';
import { runCli } from '../../support/fixtures/run-cli.js';

const [serviceUrl = '', source = '', ledgerPath = '', mode = '', ...args] = process.argv.slice(2);
const ledger = openSync(ledgerPath, 'a');
const transport = wire({ serviceUrl });
const handlers = [
  defineHandler({
    name: 'charge',
    source,
    subscription: 'billing',
    retryTopic: true,
    handle: ({ payload }) => {
      writeSync(ledger, `${(payload as { n: number }).n}\n`);
      return success();
    },
  }),
];

async function readBare(count: number): Promise<void> {
  const reader = await transport.client.reader({ topic: `${source}-billing-DLQ`, start: 'earliest' });
  const { signal } = new AbortController();
  for (let read = 0; read < count; read++) await reader.read(signal);
}

async function redriveUntilKilled(options: RedriveOptions): Promise<void> {
  const letters = new DeadLetters({ transport, handlers, logger: consoleLogger({ level: 'silent' }) });
  await letters.redrive({
    ...options,
    onProgress: ({ completed }) => {
      if (completed > 0) writeSync(1, '.');
    },
  });
}

async function command(): Promise<unknown[]> {
  const setup = { config: { handlers }, commands: [addDeadLettersCommand] };
  const result = await runCli(['dead-letters', mode, ...args, '--url', serviceUrl, '--json'], setup);
  if (result.code !== 0 || result.stderr !== '') throw new Error(`exit code ${result.code}: ${result.stderr}`);
  return result.json();
}

const startMs = performance.now();
let output: unknown[] = [];
if (mode === 'bare') await readBare(Number(args[0]));
else if (mode === 'victim') await redriveUntilKilled(JSON.parse(args[0] ?? '') as RedriveOptions);
else output = await command();
await transport.close();
const megabytes = (process.resourceUsage().maxRSS * 1024) / 1e6;
writeSync(1, JSON.stringify({ output, megabytes, durationMs: performance.now() - startMs }));
