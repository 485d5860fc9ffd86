// The worker process of the `two-clients` campaign. It never calls `process.exit`, so an open handle shows as a hang.
import { Runtime, consoleLogger, type Plugin } from 'pulsework';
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
// A table cannot be read after the runtime has closed.
let finalTable: WorkerResult['table'] = {};
const tableCopier: Plugin = {
  name: 'table-copier',
  onDrain: () => {
    finalTable = Object.fromEntries(prices);
  },
};

const runtime = await Runtime.start({
  ...config,
  transport: pulsar({ module: loadAddon(), serviceUrl: officialUrl, readers: wire({ serviceUrl: builtInUrl }) }),
  plugins: [drainOnSignals(), tableCopier],
  logger: consoleLogger({ write: (line) => console.error(line) }),
});
tellParent('started');
await runtime.closed;
const { complete } = await runtime.drain();
const result: WorkerResult = { isDrained: complete, table: finalTable, heard };
tellParent(`result ${JSON.stringify(result)}`);
