// Three plugins in one runtime: a claim check, an error reporter and tenant context.
import assert from 'node:assert';
import { EventEmitter, once } from 'node:events';
import { consoleLogger, fixedBackoff, success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { defineConfig, startApplication } from 'pulsework/operations';
import { Workflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { startFailed, topics, transport } from '../broker.js';
import { claimCheck } from './claim-check.js';
import { errorReporter } from './error-reporter.js';
import { MemoryBlobStore } from './memory-blob-store.js';
import { RequiresTenant, currentTenant, tenantContext, withTenant } from './tenant-context.js';

const scans = topic('scans', { payload: z.object({ image: z.string() }) });
const progress = new EventEmitter();

@Handler({ subscription: 'archive', redelivery: { backoff: fixedBackoff(50) } })
class Archive {
  @RequiresTenant()
  @Subscribe(scans)
  store({ payload, attempt }: Delivery<{ image: string }>): Outcome {
    progress.emit('line', `archived ${payload.image.length} bytes for ${currentTenant()} on attempt ${attempt}`);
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
const reporter = errorReporter(async ({ message }, tags) => {
  progress.emit('line', `reported ${JSON.stringify(tags)}: ${message}`);
});
const config = defineConfig({
  topics,
  handlers: [Archive],
  workflows: { store: memoryWorkflowStore(), definitions: [Invoice] },
  plugins: [tenantContext(), claimCheck(blobs), reporter],
  logger: consoleLogger({ level: 'silent' }),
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
