// Orders whose providers do the work, but lose their answers. The first word of an order's id chooses its code.
import { fixedBackoff } from 'pulsework';
import { defineWorkflow, type RunningStep } from 'pulsework/workflow';
import { z } from 'zod';

/** Stands for the providers, which recognise a repeated idempotency key. */
export class Providers {
  /** The services whose answers are lost. */
  readonly silent = new Set(['ship']);
  /** The services that fail before they have an effect. */
  readonly down = new Set<string>();
  readonly #effectByKey = new Map<string, { readonly service: string; readonly id: string }>();

  /** Includes the effects of the order's children. */
  effectsOf(id: string): readonly string[] {
    return [...this.#effectByKey.values()].filter((each) => each.id === id).map(({ service }) => service);
  }

  keysOf(service: string, id: string): readonly string[] {
    return [...this.#effectByKey].filter(([, each]) => each.service === service && each.id === id).map(([key]) => key);
  }

  call(service: string, id: string, { idempotencyKey }: Pick<RunningStep, 'idempotencyKey'>): void {
    if (this.down.has(service)) throw new Error('connection refused');
    this.#effectByKey.set(idempotencyKey, { service, id });
    if (this.silent.has(service)) throw new Error('connection reset');
  }
}

export function lostAnswers() {
  const providers = new Providers();
  // Short, because the dashboard's tests use real time.
  const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(10) };
  const part = defineWorkflow({
    name: 'part',
    version: 1,
    input: z.object({ orderId: z.string(), service: z.enum(['pack', 'ship']) }),
    async run(flow, { orderId, service }): Promise<void> {
      await flow.step(service, (step) => providers.call(service, orderId, step), {
        redelivery,
        ...(service === 'pack' && {
          compensate: (_: unknown, step: RunningStep) => providers.call('unpack', orderId, step),
        }),
      });
    },
  });
  const order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.null(),
    async run(flow): Promise<void> {
      const { id } = flow;
      const call = (service: string) => (step: RunningStep) => providers.call(service, id, step);
      const undoWith = (service: string) => ({
        redelivery,
        compensate: {
          redelivery,
          run: (_: unknown, step: RunningStep) => providers.call(service, id, step),
        },
      });
      const ship = () => flow.step('ship', call('ship'), { redelivery });
      await flow.step('charge', call('charge'), undoWith('refund'));
      const [plan = ''] = id.split('-');
      switch (plan) {
        case 'held':
          return flow.step('ship', call('ship'), undoWith('recall'));
        case 'map':
          await flow.map('ship', [1, 2, 3], (_, step) => call('ship')(step), undoWith('recall'));
          return;
        case 'late': {
          const untilAborted = ({ signal }: RunningStep) =>
            new Promise((resolve) => signal.addEventListener('abort', () => resolve('parcel')));
          await flow.step('ship', untilAborted, { ...undoWith('recall'), timeoutMs: 100 });
          return;
        }
        case 'nested':
          return flow.child(part, { orderId: id, service: 'ship' });
        case 'parent':
          for (let count = 0; count < 3; count++) await flow.child(part, { orderId: id, service: 'pack' });
          throw flow.failure('out of stock');
        case 'caught':
          await ship().catch(() => undefined);
          await flow.step('apologise', call('apologise'));
          throw flow.failure('cannot ship');
        case 'undone':
          await ship().catch(() => undefined);
          await flow.step('insure', call('insure'), undoWith('uninsure'));
          throw flow.failure('out of stock');
        default:
          return ship();
      }
    },
  });
  return { providers, order, part };
}
