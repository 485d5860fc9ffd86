// A worker on the real addon. It prints "ready", drains on SIGTERM, and must then exit by itself. The client's timeouts are
// longer than any test, so it cannot exit by waiting for them.
import { Runtime, defineHandler, success, topic } from '../../../src/index.js';
import { pulsar } from '../../../src/pulsar.js';
import { loadAddon } from './addon.js';

const [serviceUrl, source = '', token] = process.argv.slice(2);
const transport = pulsar({
  module: loadAddon(),
  serviceUrl,
  operationTimeoutMs: 600_000,
  sendTimeoutMs: 600_000,
  authentication: { method: 'token', token: token === 'supplier' ? () => 'made-up' : 'made-up' },
});
const handlers = [defineHandler({ name: 'h', source, subscription: 's', handle: () => success() })];
const runtime = await Runtime.start({ transport, handlers });
const output = runtime.publisher(topic(`${source}-out`));
await output.publish(1);
process.once('SIGTERM', () => {
  void Promise.allSettled([output.publish(2), runtime.publisher(topic(`${source}-unopened`)).publish(3)]);
  void runtime.drain({ deadlineMs: 500 }).then(() => process.stdout.write('drained\n'));
});
// Applications keep such references, and they must not prevent the exit.
Object.assign(globalThis, { transport, runtime });
process.stdout.write('ready\n');
