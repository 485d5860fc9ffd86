// The worker process of the `two-clients` campaign. It never calls `process.exit`, so an open handle shows as a hang.
import { Runtime, consoleLogger } from 'pulsework';
import { drainOnSignals } from 'pulsework/plugins';
import { pulsar } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { tellParent } from '../../support/process/tell-parent.js';
import { loadAddon } from '../../support/pulsar-client/addon.js';
import { createApplication, type WorkerResult } from './two-clients-application.js';

const [namespace = '', officialUrl = '', builtInUrl = ''] = process.argv.slice(2);
const heard: number[] = [];
const { prices, config } = createApplication(namespace, (value) => {
  heard.push(value);
  tellParent(`heard ${value}`);
});

const runtime = await Runtime.start({
  ...config,
  transport: pulsar({ module: loadAddon(), serviceUrl: officialUrl, readers: wire({ serviceUrl: builtInUrl }) }),
  plugins: [drainOnSignals()],
  logger: consoleLogger({ write: (line) => console.error(line) }),
});
tellParent('started');
await runtime.closed;
const { complete } = await runtime.drain();
const result: WorkerResult = { isDrained: complete, table: Object.fromEntries(prices), heard };
tellParent(`result ${JSON.stringify(result)}`);
