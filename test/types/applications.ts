// One variable can hold a config or an application with workflows, and later one without.
import { embedded } from 'pulsework/embedded';
import { defineConfig, startApplication } from 'pulsework/operations';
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
let config = defineConfig({ workflows: { store, definitions: [Counter] } });
// @ts-expect-error -- an unknown option
defineConfig({ workflows: { store, definitions: [Counter], concurency: 1 } });

export let app = await startApplication(config, embedded());
export let { workflows } = app;
config = defineConfig({ handlers: [] });
app = await startApplication(config, embedded());
workflows = app.workflows;

// The schema supplies the payload, and the type of a class does not show its schemas.
await workflows?.signal(Counter, 'a', 'add');
