// The measured process: a worker that hosts the dashboard, with Node's default memory settings.
import { readFileSync } from 'node:fs';
import { dashboard } from '../../../src/dashboard.js';
import { consoleLogger, defineHandler, success } from '../../../src/index.js';
import { startApplication } from '../../../src/operations.js';
import { wire } from '../../../src/wire.js';
import { workflowsIn } from './workflows.js';

export interface ServerReport {
  readonly signInUrl: string | undefined;
  /** Peak resident memory. */
  readonly megabytes: number;
  /** The number of distinct letters that the handler ran for. */
  readonly handled: number;
}

const [serviceUrl = '', source = '', folder = '', count = ''] = process.argv.slice(2);
const seen = new Uint8Array(Number(count));
const charge = defineHandler({
  name: 'charge',
  source,
  subscription: 'billing',
  handle: ({ payload }) => {
    seen[(payload as { n: number }).n] = 1;
    return success();
  },
});
const plugin = dashboard({ port: 0 });
const logger = consoleLogger({ level: 'error' });
await startApplication(
  { handlers: [charge], workflows: workflowsIn(folder), plugins: [plugin], logger },
  wire({ serviceUrl }),
);

/** On Linux, `maxRSS` starts at the size of the parent process. */
function peakKilobytes(): number {
  if (process.platform !== 'linux') return process.resourceUsage().maxRSS;
  return Number(/VmHWM:\s*(\d+)/.exec(readFileSync('/proc/self/status', 'utf8'))?.[1]);
}

process.on('disconnect', () => process.exit());
process.on('message', () => {
  const megabytes = (peakKilobytes() * 1024) / 1e6;
  const handled = seen.reduce((sum, one) => sum + one, 0);
  process.send?.({ signInUrl: plugin.signInUrl, megabytes, handled } satisfies ServerReport);
});
