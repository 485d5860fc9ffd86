// The service that runs the remote charges and refunds.
import type { Delivery, RuntimeOptions } from 'pulsework';
import type { Process } from './fleet.js';
import { Declined, type Caller, type Provider, type Request } from './provider.js';
import { WORKFLOW_TYPES } from './story.js';

export const CHARGES = 'charges';
export const REFUNDS = 'refunds';

export interface RemoteRequest {
  readonly request: Request;
  /** Whether the handler lets an error escape, so that the request ends as a dead letter. */
  readonly throws: boolean;
  /** The payment to refund. */
  readonly paymentId?: string | undefined;
}

export function paymentHandlers({ release, clock }: Process, provider: Provider): RuntimeOptions['handlers'] {
  const handlerOf = (name: string, call: (payload: RemoteRequest, caller: Caller) => Promise<unknown>) =>
    release.defineHandler({
      name,
      source: release.topic<RemoteRequest>(name),
      subscription: 'payments',
      concurrency: 100,
      publishes: WORKFLOW_TYPES.map((type) => release.workflowEvents(type)),
      async handle(delivery: Delivery<RemoteRequest>) {
        const { idempotencyKey } = release.remoteStep(delivery)!;
        try {
          return release.stepResult(delivery, await call(delivery.payload, { idempotencyKey, clock }));
        } catch (error) {
          const isDeclined = error instanceof Declined;
          if (!delivery.payload.throws) return release.stepFailure(delivery, error as Error, { retry: !isDeclined });
          if (isDeclined) return release.poison(error);
          throw error;
        }
      },
    });

  return [
    handlerOf(CHARGES, ({ request }, caller) => provider.charge(request, caller)),
    handlerOf(REFUNDS, ({ request, paymentId }, caller) => {
      provider.ledger.checkNothingShippedFor(paymentId!);
      return provider.refund(request, [paymentId!], caller);
    }),
  ];
}
