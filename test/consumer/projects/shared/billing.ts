// A handler with a retry and a workflow. Every toolchain compiles and runs this file.
import { strictEqual } from 'node:assert';
import { retry, success, topic } from 'pulsework';
import type { Delivery, Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { testRuntime } from 'pulsework/testing';
import { Workflow, Workflows, memoryWorkflowStore } from 'pulsework/workflow';
import type { ExtendedFlow } from 'pulsework/workflow';

export const orders = topic<string>('orders');
export const text = {
  '~standard': {
    version: 1 as const,
    vendor: 'test',
    validate: (value: unknown) => ({ value: String(value) }),
    types: { input: '', output: '' },
  },
};

class Base {
  @Subscribe(orders)
  charge({ attempt }: Delivery<string>): Outcome {
    return attempt === 1 ? retry() : success();
  }
}

@Handler({ subscription: 'billing' })
export class Billing extends Base {}

@Handler({ subscription: 'refunds' })
class Refunds extends Billing {
  @Subscribe(topic<string>('refunds'))
  override charge(): Outcome {
    return success();
  }
}

@Workflow('shipping', { version: 1, input: text })
export class Shipping {
  async run(flow: ExtendedFlow, id: string): Promise<string> {
    await flow.sleep('packing', 1_000);
    return `shipped ${id}`;
  }
}

export async function runBilling(): Promise<string> {
  const kit = await testRuntime([Billing, Refunds]);
  await kit.publish(orders, 'A-1');
  await kit.advanceBy(5_000);
  const outcomes = kit.outcomes().map(({ outcome }) => outcome);
  const workflows = await Workflows.start({
    runtime: kit.runtime,
    store: memoryWorkflowStore(),
    definitions: [Shipping],
  });
  const started = workflows.start(Shipping, { id: 'A-1', input: 'A-1' });
  await kit.advanceBy(10_000);
  strictEqual(await (await started).result(), 'shipped A-1');
  await kit.close();
  return outcomes.join(' ');
}
