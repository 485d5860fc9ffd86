// Orders whose bank takes each charge but loses its answers. The first word of an order's id chooses its payment step.
import { consoleLogger, defer, hours, retryAfter } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type ExtendedStep } from 'pulsework/workflow';
import { z } from 'zod';

export function heldOrders() {
  const bank = { chargedKeys: new Set<string>(), answers: false };
  const charge = ({ idempotencyKey }: ExtendedStep): string => {
    bank.chargedKeys.add(idempotencyKey);
    if (!bank.answers) throw new Error('the gateway timed out');
    return idempotencyKey;
  };
  const once = { redelivery: { maxDeliveries: 1 } };
  const compensate = (key: string): void => void bank.chargedKeys.delete(key);
  const refundable = { ...once, compensate, onCancel: 'stop' } as const;
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    onStepExhausted: 'hold',
    async run(flow): Promise<void> {
      const [plan] = flow.id.split('-');
      const patient = { ...refundable, redelivery: { maxDeliveries: 9 } };
      if (plan === 'held') await flow.step('take-payment', charge, refundable);
      if (plan === 'plain') await flow.step('take-payment', charge, once);
      if (plan === 'rerun') await flow.step('take-payment', charge, { ...refundable, onCancel: 'rerun' });
      if (plan === 'default') await flow.step('take-payment', charge, { compensate });
      if (plan === 'cleanup') await flow.step('take-payment', charge, { ...once, onCancel: 'finish' });
      if (plan === 'deferred') await flow.step('take-payment', () => defer(hours(1)), patient);
      if (plan === 'failing') {
        await flow.step(
          'take-payment',
          (step) => (bank.chargedKeys.add(step.idempotencyKey), retryAfter(hours(1))),
          patient,
        );
      }
      if (plan === 'parent') {
        const ids = Array.from({ length: 22 }, (_, n) => `${n === 21 ? 'held' : 'waiting'}-${n}-of-${flow.id}`);
        await Promise.all(ids.map((id) => flow.child('order', null, { id })));
      }
      await flow.signal('delivered');
    },
  });
  // Commands reject a store that is called "memory".
  const store = Object.assign(memoryWorkflowStore(), { name: 'shared', close: async () => undefined });
  const config = { workflows: { store, definitions: [order] }, logger: consoleLogger({ level: 'silent' }) };
  return { bank, order, store, config };
}
