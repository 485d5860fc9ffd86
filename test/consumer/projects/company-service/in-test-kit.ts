// Runs the service in the test kit, and then a workflow through an outage of the blob store and a request that hangs.
import { BlobStoreDown, currentTenant, withPlatform, withTenant, type BlobStore } from '@acme/platform';
import { minutes, topic } from 'pulsework';
import { testRuntime } from 'pulsework/testing';
import { Workflow, memoryWorkflowStore, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { commands } from './handlers.js';
import config, { platform } from './pulsework.config.js';

const service = await testRuntime(config);
await service.publish(commands, { type: 'refund' }, { properties: { tenant: 'acme' } });
await service.publish(commands, { type: 'refund' });
await service.publish(commands, { type: 'view' });
await service.advanceBy(minutes(1));
await service.close();

const scans = topic<string>('scans');

@Workflow('review', {
  version: 1,
  input: z.string(),
  stepTimeoutMs: minutes(1),
  triggers: [startOn(scans, { id: () => 'A' })],
})
class Review {
  run(flow: ExtendedFlow<Review>, scan: string): Promise<string> {
    return flow.step('read', async ({ attempt }) => {
      if (attempt === 1) await new Promise(() => undefined);
      return `reviewed ${scan.length} bytes for ${currentTenant()} on attempt ${attempt}`;
    });
  }
}

let stored: Uint8Array = new Uint8Array();
let isDown = true;
const blobs: BlobStore = {
  put: async (_key, bytes) => void (stored = bytes),
  get: async () => (isDown ? Promise.reject(new BlobStoreDown('503')) : stored),
};
const workflows = { store: memoryWorkflowStore(), definitions: [Review] };
const kit = await testRuntime({ ...withPlatform({ workflows }, { ...platform, blobs }), strict: true });
await withTenant('acme', () => kit.runtime.publisher(scans).publish('x'.repeat(300_000)));
await kit.advanceBy(minutes(15));
isDown = false;
await kit.advanceBy(minutes(10));
console.log(await kit.workflows.handle(Review, 'A').result());
await kit.close();
