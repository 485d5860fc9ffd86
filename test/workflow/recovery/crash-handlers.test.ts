import { success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { workflowCrashes } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';

const receipts = topic<string>('receipts');
const order = defineWorkflow({
  name: 'order',
  version: 1,
  input: z.string(),
  run: (flow, id) => flow.publish(receipts, id),
});

@Handler({ subscription: 'mail' })
class Mail {
  readonly #sent: string[];

  constructor(sent: string[]) {
    this.#sent = sent;
  }

  @Subscribe(receipts)
  send({ payload }: Delivery<string>): Outcome {
    this.#sent.push(payload);
    return success();
  }
}

test("workflowCrashes creates handler instances with the scenario's `resolve` option", async () => {
  const sent: string[] = [];
  const scenario = {
    definitions: [order],
    handlers: [Mail],
    resolve: () => () => new Mail(sent),
    events: [{ afterMs: 0, workflow: order, id: 'o-1', start: 'A-1' }],
  };

  for await (const { run } of workflowCrashes(() => scenario, { faults: [] })) expect(run.violations).toEqual([]);

  expect(sent).toEqual(['A-1']);
});

test.each<[string, () => object]>([
  ['returns another object', () => ({})],
  ['throws', () => Promise.reject(new Error('no binding'))],
])(
  'workflowCrashes still runs a handler class without constructor parameters if the dependency resolver %s',
  async (_, resolve) => {
    const sent: string[] = [];
    @Handler({ subscription: 'mail' })
    class PlainMail {
      @Subscribe(receipts)
      send({ payload }: Delivery<string>): Outcome {
        sent.push(payload);
        return success();
      }
    }
    const events = [{ afterMs: 0, workflow: order, id: 'o-1', start: 'A-1' }];
    const scenario = { definitions: [order], handlers: [PlainMail], resolve: () => resolve, events };

    for await (const { run } of workflowCrashes(() => scenario, { faults: [] })) expect(run.violations).toEqual([]);

    expect(sent).toEqual(['A-1']);
  },
);
