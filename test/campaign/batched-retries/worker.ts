// A worker process that prints the number of each job it finishes, and shuts down on SIGTERM.
import { setTimeout as sleep } from 'node:timers/promises';
import { Runtime, consoleLogger, defineHandler, retry, success, topic } from '../../../src/index.js';
import { drainOnSignals } from '../../../src/plugins.js';
import { wire } from '../../../src/wire.js';

/**
 * The concurrency slots must limit the rate. With 10 ms, the workers and brokers saturate two cores even without failures,
 * and a round then measures CPU cost instead of waiting.
 */
const HANDLER_MS = 40;
const [serviceUrl = '', source = '', retryTopic] = process.argv.slice(2);

const handler = defineHandler({
  name: 'jobs',
  source: topic(source),
  subscription: 's',
  retryTopic: retryTopic === 'true',
  // The default limit would take many minutes to reach.
  redelivery: { maxDeliveries: 5 },
  handle: async ({ payload }) => {
    const { job, fails } = payload as { job: number; fails: boolean };
    await sleep(HANDLER_MS);
    if (fails) return retry('this job always fails');
    process.stdout.write(`${job}\n`);
    return success();
  },
});

const runtime = await Runtime.start({
  transport: wire({ serviceUrl }),
  handlers: [handler],
  plugins: [drainOnSignals()],
  logger: consoleLogger({ level: 'warn' }),
});
process.stdout.write('ready\n');
await runtime.closed;
