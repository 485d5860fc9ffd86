// Orders whose shipment fails and whose refund gets stuck. The first word of an order's id chooses its code.
import * as core from 'pulsework';
import * as workflow from 'pulsework/workflow';
import { z } from 'zod';

const CURRENT = { ...core, ...workflow };

/** Stands for the services outside the product. */
export class Ledger {
  /** The calls that fail. */
  readonly down = new Set(['ship', 'refund']);
  readonly #effectsById = new Map<string, string[]>();

  of(id: string): readonly string[] {
    return this.#effectsById.get(id) ?? [];
  }

  /** @returns false if the service is down */
  call(service: string, id: string): boolean {
    if (this.down.has(service)) return false;
    this.#effectsById.set(id, [...this.of(id), service]);
    return true;
  }
}

/** @param release the package that defines the workflow and the handler */
export function stuckRefunds(ledger: Ledger = new Ledger(), release: typeof CURRENT = CURRENT) {
  const refunds = release.topic('refunds', { payload: z.string() });
  const once = { redelivery: { maxDeliveries: 1 } };
  const order = release.defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    publishes: [refunds],
    async run(flow): Promise<void> {
      const [plan = ''] = flow.id.split('-');
      const call = (service: string) => () =>
        ledger.call(service, flow.id) ? service : release.poison(`${service} is down`);
      const charge = () => flow.step('charge', call('charge'), { compensate: call('refund') });
      const chargeAndShip = async (): Promise<void> => {
        await charge();
        await flow.step('ship', call('ship'));
      };
      await flow.step('reserve', call('reserve'), { compensate: call('release') });
      switch (plan) {
        case 'scoped':
          return flow.scope('pay', chargeAndShip);
        case 'parallel':
          await Promise.all([flow.scope('first', chargeAndShip), flow.scope('second', chargeAndShip)]);
          return;
        case 'twice':
          await charge();
          return chargeAndShip();
        case 'parent':
          await flow.child('order', null, { id: `done-of-${flow.id}`, compensate: call('refund') });
          await flow.step('ship', call('ship'));
          return;
        case 'remote': {
          const compensate = { topic: refunds, input: () => flow.id, timeoutMs: release.minutes(1), ...once };
          await flow.step('charge', call('charge'), { compensate });
          await flow.step('ship', call('ship'));
          return;
        }
        case 'asking':
          await flow.step('credit', { topic: refunds, input: flow.id });
          return;
        case 'held': {
          const ship = (): unknown => ledger.call('ship', flow.id) || release.retry();
          await flow.step('ship', ship, { ...once, onExhausted: 'hold' });
          return;
        }
        case 'waiting':
          await charge();
          await flow.signal('packed');
          return;
        case 'loan':
          try {
            await flow.signal('due');
          } finally {
            await flow.signal('returned');
            await flow.step('refund', call('refund'));
          }
          return;
        case 'done':
          return;
        default:
          return chargeAndShip();
      }
    },
  });
  const refunder = release.defineHandler({
    name: 'refunder',
    source: refunds,
    subscription: 'refunder',
    publishes: [release.workflowEvents('order')],
    handle: (delivery) =>
      ledger.call('refund', delivery.payload)
        ? release.stepResult(delivery, null)
        : release.stepFailure(delivery, 'refund is down'),
  });
  return { ledger, order, refunder };
}
