// An order that takes two payments, in each form that the guides teach.
import { defineHandler, fixedBackoff, poison, seconds, success, topic } from 'pulsework';
import type { FleetRelease } from 'pulsework/testing';
import {
  defineWorkflow,
  memoryWorkflowStore,
  remoteStep,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
  type ExtendedStep,
} from 'pulsework/workflow';
import { z } from 'zod';
import { Payment, type Provider } from './provider.js';
import { CHARGE_TOPICS, SERVICE_ATTEMPTS } from './unreliable-service.js';

export const ROUTES = ['local', 'child', 'remote', 'late service', 'crashing service'] as const;
export const MAX_ATTEMPTS = 3;

const Order = z.object({
  /** How the balance is charged. The deposit is always a local step. */
  route: z.enum(ROUTES),
  isParallel: z.boolean(),
  isScoped: z.boolean(),
  start: z.number(),
  lostAnswers: z.object({ deposit: z.number(), balance: z.number() }),
  failsOnce: z.boolean(),
  cleanupFailsOnce: z.boolean(),
});
export type Order = z.infer<typeof Order>;
export const orderContract = { name: 'order', version: 1, input: Order, idReuse: 'after-end' } as const;

const charges = topic('charges', { payload: Payment });
const redelivery = { maxDeliveries: MAX_ATTEMPTS, backoff: fixedBackoff(seconds(4)) };

type Sleep = (ms: number, signal?: AbortSignal) => Promise<void>;

export function sagaRelease(provider: Provider): FleetRelease {
  const failedSteps = new Set<string>();
  return ({ sleep }) => ({
    workflows: { store: memoryWorkflowStore(), definitions: defineSagas(provider, sleep, failedSteps) },
    handlers: [
      defineHandler({
        name: 'payments',
        source: charges,
        subscription: 'payments',
        concurrency: 100,
        publishes: [workflowEvents('order')],
        async handle(delivery) {
          const key = remoteStep(delivery)!.idempotencyKey;
          const isAnswered = provider.charge(delivery.payload, key);
          await sleep(seconds(2));
          return isAnswered ? stepResult(delivery, key) : success();
        },
      }),
    ],
  });
}

function defineSagas(provider: Provider, sleep: Sleep, failedSteps: Set<string>) {
  /** An abort can come before or after the effect. */
  async function call(effect: () => boolean, { signal }: Pick<ExtendedStep, 'signal'>): Promise<void> {
    await sleep(seconds(1), signal);
    const isAnswered = effect();
    await sleep(seconds(1), signal);
    if (!isAnswered) throw new Error('connection reset');
  }
  const failOnce = (step: string) => failedSteps.has(step) || (failedSteps.add(step), poison(`cannot ${step}`));
  const compensate = {
    redelivery,
    run: (key: string, step: Pick<ExtendedStep, 'signal'>) => call(() => provider.refund(key), step),
  };
  const charge = (flow: Pick<ExtendedFlow, 'step'>, payment: Payment) =>
    flow.step(
      payment.step,
      (step) => call(() => provider.charge(payment, step.idempotencyKey), step).then(() => step.idempotencyKey),
      { onCancel: 'rerun', redelivery, compensate },
    );

  const pay = defineWorkflow({
    name: 'pay',
    version: 1,
    input: Payment,
    async run(flow, payment) {
      const key = await charge(flow, payment);
      await flow.sleep('clearing', seconds(2));
      return key;
    },
  });
  const order = defineWorkflow({
    ...orderContract,
    async run(flow, { route, isParallel, isScoped, start, lostAnswers, failsOnce, cleanupFailsOnce }) {
      const take = (step: keyof typeof lostAnswers) => {
        const input = { order: flow.id, start, step, lostAnswers: lostAnswers[step] };
        if (route === 'local' || step === 'deposit') return charge(flow, input);
        if (route === 'child') return flow.child(pay, input, { compensate });
        const request = { input, result: z.string() };
        const options = { timeoutMs: seconds(5), redelivery, compensate };
        if (route === 'remote') {
          return flow.step(step, { ...request, topic: charges }, { ...options, onCancel: 'rerun' });
        }
        // These steps do not rerun, so only a receipt makes a stopped run wait for them.
        const patient = { ...options, redelivery: { ...redelivery, maxDeliveries: SERVICE_ATTEMPTS } };
        return flow.step(step, { ...request, topic: CHARGE_TOPICS[route] }, patient);
      };
      const pack = async () => {
        await flow.sleep('packing', seconds(3));
        return flow.step('label', () => !failsOnce || failOnce(`label ${flow.id}`));
      };
      const fulfil = async () =>
        isParallel
          ? flow.all([take('deposit'), take('balance'), pack()])
          : [await take('deposit'), await take('balance'), await pack()];
      try {
        return await (isScoped ? flow.scope('fulfil', fulfil) : fulfil());
      } finally {
        if (cleanupFailsOnce) await flow.step('unlock', () => failOnce(`unlock ${flow.id}`), { onCancel: 'finish' });
      }
    },
  });
  return [order, pay];
}
