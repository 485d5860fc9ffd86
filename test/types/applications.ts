// `startApplication` returns `workflows` if the type of the config has them.
import { embedded } from 'pulsework/embedded';
import { defineConfig, startApplication, type PulseworkConfig } from 'pulsework/operations';
import { Signal, Workflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

@Workflow('counter', { version: 1, input: z.null() })
class Counter {
  #count = 0;

  @Signal(z.number().default(1))
  add(amount: number): void {
    this.#count += amount;
  }

  async run(flow: ExtendedFlow<Counter>): Promise<void> {
    await flow.condition('counted', () => this.#count > 0);
  }
}

const store = memoryWorkflowStore();
const config = defineConfig({ workflows: { store, definitions: [Counter] } });
// @ts-expect-error -- an unknown option
defineConfig({ workflows: { store, definitions: [Counter], concurency: 1 } });
declare const anyConfig: PulseworkConfig;

const { workflows } = await startApplication({ ...config, only: [] }, embedded());
await workflows.list();
// @ts-expect-error -- the workflows are removed
await (await startApplication({ ...config, workflows: undefined }, embedded())).workflows.list();
// @ts-expect-error -- the config may have none
await (await startApplication(anyConfig, embedded())).workflows.list();

// The schema supplies the payload, and the type of a class does not show its schemas.
await workflows.signal(Counter, 'a', 'add');
