// Starts a worker without `retryTopic`, looks for its retries, and prints what it found and logged. It needs its own
// process, because a transport receives the log lines of every client of the addon, including those of earlier tests.
import { Runtime, defineHandler, success } from '../../../src/index.js';
import { pulsar } from '../../../src/pulsar.js';
import { wire } from '../../../src/wire.js';
import { loadAddon } from './addon.js';

const [client, serviceUrl = '', namespace = ''] = process.argv.slice(2);
const transport = client === 'wire' ? wire({ serviceUrl }) : pulsar({ serviceUrl, module: loadAddon() });
const warnings: string[] = [];
const warn = (message: string): void => void warnings.push(message);
const logger = { debug() {}, info() {}, warn, error: warn };
const charge = defineHandler({ name: 'charge', subscription: 'billing', source: 'orders', handle: () => success() });
const runtime = await Runtime.start({ transport, namespace, logger, handlers: [charge] });
const backlog = await transport.backlogOf(`persistent://${namespace}/orders-billing-RETRY`, 'billing');
const inspector = wire({ serviceUrl });
const retryTopics = (await inspector.listTopics(namespace)).filter((name) => name.endsWith('RETRY'));
process.stdout.write(JSON.stringify({ backlog, retryTopics, warnings }));
await Promise.all([inspector.close(), runtime.close()]);
