// Code that keeps the handle of a workflow class, whose type does not show whether it has streams.
import { Workflow, type ExtendedHandle, type Flow, type HandleOf, type WorkflowClient } from 'pulsework/workflow';
import { z } from 'zod';

@Workflow('ship', { version: 1, input: z.null() })
class Ship {
  async run(flow: Flow) {
    await flow.step<number>('clean up', () => 1, { onCancel: 'finish' });
    // @ts-expect-error -- an unknown mode
    await flow.step('clean up', () => 1, { onCancel: 'ignore' });
  }
}
declare const client: WorkflowClient;
declare const saved: HandleOf<typeof Ship>;

// These compile on 1.2.0, so the handle of a class must keep its `stream`.
export const extended: ExtendedHandle<typeof Ship> = client.handle(Ship, 'a');
client.handle(Ship, 'a').stream('log');

// A variable that also receives a `HandleOf` therefore needs an annotation, as the upgrade page says.
export let annotated: HandleOf<typeof Ship> = client.handle(Ship, 'a');
annotated = saved;
