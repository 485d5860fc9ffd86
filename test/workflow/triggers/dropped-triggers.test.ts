// A worker whose older version has a trigger on a topic that the broker rejects.
import { Runtime, TransportError, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  resolveOn,
  signalOn,
  type WorkflowTrigger,
} from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { transportWith } from '../../support/fakes/transport-with.js';

const onFax = signalOn('faxes', { signal: 'paid', id: ({ key }) => key! });
const onFaxAnswer = resolveOn('faxes', { callback: 'approval', key: ({ key }) => key! });
const onPayment = signalOn('payments', { signal: 'paid', id: ({ key }) => key! });

/** The embedded broker creates every topic and has no permissions, so the transport rejects `faxes`. */
async function startWorker(code: TransportError['code'], ...triggersByVersion: readonly WorkflowTrigger<never>[][]) {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock });
  const inner = embedded({ broker });
  const transport = transportWith(inner, {
    subscribe: (spec) =>
      JSON.stringify(spec).includes('faxes')
        ? Promise.reject(new TransportError(code, 'rejected', { retriable: false }))
        : inner.subscribe(spec),
  });
  const warnings: string[] = [];
  const ignore = (): void => undefined;
  const logger = { debug: ignore, info: ignore, warn: (text: string) => void warnings.push(text), error: ignore };
  const runtime = await Runtime.start({ transport, clock, logger, handlers: [] });
  onTestFinished(async () => {
    await runtime.close();
  });
  const definitions = triggersByVersion.map((triggers, index) =>
    defineWorkflow({
      name: 'order',
      version: index + 1,
      input: z.null(),
      triggers,
      run: (flow) => flow.signal('paid'),
    }),
  );
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions });
  return { clock, broker, workflows, warnings };
}

it.each([
  ['signal', 'TOPIC_NOT_FOUND', onFax],
  ['signal', 'NOT_ALLOWED', onFax],
  ['callback', 'TOPIC_NOT_FOUND', onFaxAnswer],
] as const)(
  'a worker warns of a dropped %s trigger that fails with %s, and runs the others',
  async (_, code, dropped) => {
    const { clock, broker, workflows, warnings } = await startWorker(code, [dropped, onPayment], [onPayment]);

    const handle = await workflows.start('order', { id: 'a', input: null });
    await broker.publish('payments', { payload: Buffer.from('5'), key: 'a', properties: {} });
    await clock.advanceBy(seconds(5));

    expect(await handle.describe()).toMatchObject({ status: 'completed', result: 5 });
    expect(warnings).toEqual([expect.stringContaining('the trigger of an older workflow version is not running')]);
  },
);

it('the start fails if the newest version has the trigger too', async () => {
  await expect(startWorker('TOPIC_NOT_FOUND', [onFax], [onFax])).rejects.toMatchObject({ code: 'START_FAILED' });
});

it('the start fails if a dropped trigger cannot subscribe for another reason', async () => {
  await expect(startWorker('CONNECTION_LOST', [onFax], [])).rejects.toMatchObject({ code: 'START_FAILED' });
});
