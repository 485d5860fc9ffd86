// A service on the company's package. Elsewhere it would import `@acme/platform` instead of `./platform.js`.
import assert from 'node:assert';
import { EventEmitter, once } from 'node:events';
import { Container, inject } from 'inversify';
import { consoleLogger, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { startApplication } from 'pulsework/operations';
import { Workflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { startFailed, topics, transport } from '../broker.js';
import { RequiresTenant, Tenant, currentTenant, withPlatform, withTenant } from './platform.js';
import { MemoryBlobStore } from './memory-blob-store.js';

const scans = topic('scans', { payload: z.object({ image: z.string() }) });
const progress = new EventEmitter();

@Handler({ subscription: 'archive' })
class Archive {
  constructor(@inject(Tenant) private readonly tenant: Tenant) {}

  @RequiresTenant()
  @Subscribe(scans)
  store({ payload, attempt }: Delivery<{ image: string }>): Outcome {
    progress.emit('line', `archived ${payload.image.length} bytes for ${this.tenant.id} on attempt ${attempt}`);
    return success();
  }
}

@Workflow('invoice', { version: 1, input: z.null() })
class Invoice {
  async run(flow: ExtendedFlow<Invoice>) {
    const tenant = await flow.step('load', () => currentTenant());
    throw new TypeError(`${tenant} has no address`);
  }
}

const blobs = new MemoryBlobStore();
const service = {
  topics,
  handlers: [Archive],
  workflows: { store: memoryWorkflowStore(), definitions: [Invoice] },
  logger: consoleLogger({ level: 'silent' }),
};
const config = withPlatform(service, {
  container: new Container(),
  blobs,
  sendError: async ({ message }, tags) => void progress.emit('line', `reported ${JSON.stringify(tags)}: ${message}`),
});
const { runtime, workflows } = await startApplication(config, transport).catch(startFailed);
assert(workflows);

async function printResultOf(action: () => Promise<unknown>): Promise<void> {
  const [[line]] = await Promise.all([once(progress, 'line') as Promise<[string]>, action()]);
  console.log(line);
}

const publisher = runtime.publisher(scans);
blobs.failingReads = 1;
await printResultOf(() => withTenant('acme', () => publisher.publish({ image: 'x'.repeat(8_000_000) })));
await printResultOf(() => publisher.publish({ image: 'no tenant' }));
await printResultOf(() => withTenant('globex', () => workflows.start(Invoice, { id: 'invoice-1', input: null })));
await runtime.drain();
