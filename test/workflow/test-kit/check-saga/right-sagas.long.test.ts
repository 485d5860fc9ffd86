// The faults that `checkSaga` injects, and the correct sagas that it must pass.
import { setTimeout as delay } from 'node:timers/promises';
import { days, defineHandler, hours, minutes, poison, success, topic } from 'pulsework';
import { checkSaga, memoryOutbox } from 'pulsework/testing';
import {
  Workflow,
  defineWorkflow,
  remoteStep,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
} from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { z } from 'zod';
import {
  START,
  buy,
  failureOf,
  holdsAllOrNothing,
  scenarioOf,
  undoAt,
  workflow,
  type Provider,
  type Saga,
} from './shop.js';

/** Returns the status and the step attempts of each run, by the name of its fault. */
async function runsOf(saga: Saga): Promise<Record<string, string>> {
  const runs: Record<string, string> = {};
  await checkSaga(
    scenarioOf((provider) => ({
      ...saga(provider),
      check: ({ fault, status }) => {
        runs[fault.replaceAll(' of order A-1', '')] = `${status}: ${Object.keys(provider.holdings).join(', ')}`;
      },
    })),
  );
  return runs;
}

/** The runs of an order that takes a charge and then a seat. */
const CHARGE_RUNS = {
  'no fault': 'completed: charge, seat',
  'refused at charge': 'failed: ',
  'answer-lost-once at charge': 'completed: charge, seat',
  'answer-lost-always at charge': 'stuck: charge',
  'cancelled-before at charge': 'cancelled: ',
  'cancelled-during at charge': 'cancelled: ',
  'cancelled-and-answer-lost at charge': 'cancelled: ',
  'cancelled-after at charge': 'cancelled: ',
  'refused at seat, then refused at undo charge': 'stuck: charge',
  'refused at seat, then answer-lost-once at undo charge': 'failed: ',
  'refused at seat, then answer-lost-always at undo charge': 'stuck: ',
  'refused at seat, then cancelled-before at undo charge': 'failed: ',
  'refused at seat, then cancelled-during at undo charge': 'failed: ',
  'refused at seat, then cancelled-and-answer-lost at undo charge': 'failed: ',
  'refused at seat, then cancelled-after at undo charge': 'failed: ',
};

it('checkSaga tries seven faults at each step and compensation', async () => {
  const runs = await runsOf((provider) => ({
    definitions: [workflow('order', (flow) => buy(flow, provider, 'charge').then(() => buy(flow, provider, 'seat')))],
  }));

  expect(runs).toMatchObject(CHARGE_RUNS);
  expect(Object.keys(runs)).toHaveLength(1 + 7 * 4);
});

function remoteOrder(provider: Provider, onCancel?: 'stop'): ReturnType<Saga> {
  const charges = topic('charges', { payload: z.string() });
  const refunds = topic('refunds', { payload: z.string() });
  const replying = { subscription: 'bank', publishes: [workflowEvents('order')] };
  const order = workflow('order', async (flow) => {
    const compensate = { topic: refunds, input: (item: string) => item };
    await flow.step('charge', { topic: charges, input: 'charge', result: z.string() }, { compensate, onCancel });
    await buy(flow, provider, 'seat');
  });
  const handlers = [
    defineHandler({ name: 'audit', source: charges, subscription: 'audit', publishes: [], handle: () => success() }),
    defineHandler({
      ...replying,
      name: 'charge',
      source: charges,
      handle: (request) => stepResult(request, provider.buy(request.payload, remoteStep(request)?.idempotencyKey)),
    }),
    defineHandler({
      ...replying,
      name: 'refund',
      source: refunds,
      handle(request) {
        provider.giveBack(request.payload, remoteStep(request)?.idempotencyKey);
        return stepResult(request, null);
      },
    }),
  ];
  return { definitions: [order], handlers };
}

it('checkSaga tries the same faults at the handler that answers a remote step', async () => {
  expect(await runsOf(remoteOrder)).toMatchObject(CHARGE_RUNS);
});

it('checkSaga reports the effect of a remote step whose answer is lost', async () => {
  expect(await failureOf((provider) => remoteOrder(provider, 'stop'))).toContain(
    'cancelled-and-answer-lost at charge of order A-1:\n  charge of order A-1 had its effect',
  );
});

it('checkSaga cancels the whole saga at the step of a grandchild', async () => {
  const runs = await runsOf((provider) => {
    const child = (flow: ExtendedFlow, name: string) =>
      flow.child(name, null, { id: 'B-1', compensate: (_, step) => undoAt(provider)('seat', step) });
    return {
      definitions: [
        workflow('order', (flow) => child(flow, 'trip').then(() => buy(flow, provider, 'charge'))),
        workflow('trip', (flow) => child(flow, 'ticket')),
        workflow('ticket', (flow) => buy(flow, provider, 'seat')),
      ],
    };
  });

  expect(runs).toMatchObject({
    'answer-lost-always at seat of ticket B-1': 'stuck: seat',
    'cancelled-during at seat of ticket B-1': 'cancelled: ',
    'cancelled-and-answer-lost at seat of ticket B-1': 'cancelled: ',
    'refused at charge, then answer-lost-once at undo trip': 'failed: ',
  });
});

it.each<{ name: string; saga: Saga; reaches: string }>([
  {
    name: 'parallel steps and a map',
    reaches: 'refused at seat #2 of order A-1',
    saga: (provider) => ({
      definitions: [
        workflow('order', (flow) =>
          flow.all([
            buy(flow, provider, 'charge'),
            flow.map('seat', ['1A', '1B'], (seat, step) => provider.buy(seat, step.idempotencyKey), {
              compensate: undoAt(provider),
            }),
          ]),
        ),
      ],
      check: holdsAllOrNothing(provider, 'charge', '1A', '1B'),
    }),
  },
  {
    name: 'a fallback from a failed scope',
    reaches: 'refused at flight of order A-1, then answer-lost-once at train of order A-1',
    saga: (provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          const byAir = flow.scope('by air', () =>
            buy(flow, provider, 'flight').then(() => buy(flow, provider, 'taxi')),
          );
          await byAir.catch(() => buy(flow, provider, 'train'));
        }),
      ],
    }),
  },
  {
    name: 'a step that only reads, and a signal with a timeout',
    reaches: 'cancelled-after at charge of order A-1',
    saga: (provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await flow.step('quote', () => 40, { compensate: 'unnecessary' });
          await buy(flow, provider, 'charge');
          if (!(await flow.signal('packed', { timeoutMs: days(2) }))) throw flow.failure('never packed');
        }),
      ],
      events: [START, { afterMs: minutes(5), workflow: 'order', id: 'A-1', signal: 'packed', payload: true }],
      check: holdsAllOrNothing(provider, 'charge'),
    }),
  },
  {
    name: 'a last step whose compensation asks for an operator',
    reaches: 'cancelled-and-answer-lost at ship of order A-1',
    saga: (provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await buy(flow, provider, 'charge');
          await buy(flow, provider, 'ship', { compensate: () => poison('has shipped') });
        }),
      ],
      check: holdsAllOrNothing(provider, 'charge', 'ship'),
    }),
  },
  {
    name: 'a run that keeps its work by continuing as new',
    reaches: 'refused at month 2 of order A-1',
    saga: (provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await buy(flow, provider, `month ${flow.run}`);
          await flow.sleep('use', hours(1));
          return flow.run === 2 ? null : flow.continueAsNew(null);
        }),
      ],
    }),
  },
  {
    name: 'a detached child that outlives a failed parent',
    reaches: 'cancelled-during at gift of welcome W-1',
    saga: (provider) => ({
      definitions: [
        workflow('order', async (flow) => {
          await flow.startChild('welcome', null, { id: 'W-1' });
          await buy(flow, provider, 'charge');
        }),
        workflow('welcome', (flow) => buy(flow, provider, 'gift')),
      ],
    }),
  },
  {
    name: 'a transactional step, which a lost answer rolls back',
    reaches: 'answer-lost-always at book of order A-1',
    saga: () => {
      const effects = memoryOutbox().effects();
      return { definitions: [workflow('order', (flow) => flow.step('book', () => 1, { effects, compensate() {} }))] };
    },
  },
  {
    name: 'a class whose fake waits for a real timer',
    reaches: 'answer-lost-once at charge of order A-1',
    saga(provider) {
      @Workflow('order', { version: 1, input: z.null(), stepTimeoutMs: 500 })
      class Order {
        constructor(private readonly bank: Provider) {}

        run(flow: ExtendedFlow) {
          return flow.step('charge', (step) => delay(2).then(() => this.bank.buy('charge', step.idempotencyKey)), {
            compensate: undoAt(this.bank),
          });
        }
      }
      return {
        definitions: [Order],
        resolve: () => () => new Order(provider),
        check: holdsAllOrNothing(provider, 'charge'),
      };
    },
  },
])('checkSaga passes $name', async ({ saga, reaches }) => {
  expect(await checkSaga(scenarioOf(saga))).toContain(reaches);
});

it('checkSaga says where it stops following a loop that catches every refusal', async () => {
  const emitWarning = vi.spyOn(process, 'emitWarning').mockImplementation(() => undefined);
  onTestFinished(() => emitWarning.mockRestore());

  await checkSaga(
    scenarioOf(() => ({
      definitions: [
        workflow('order', async (flow) => {
          const ask = () =>
            flow
              .step('ask', () => true, { compensate: 'unnecessary', redelivery: { maxDeliveries: 1 } })
              .catch(() => false);
          while (!flow.cancelled.aborted && !(await ask()));
        }),
      ],
    })),
  );

  expect(emitWarning.mock.calls.map(([message]) => message)).toEqual([
    'checkSaga: tried no fault at ask #6 of order A-1, which ran only after 5 other faults',
  ]);
});

it('checkSaga passes a saga whose timeout makes it refuse an injected cancellation', async () => {
  const runs = await runsOf((provider) => ({
    definitions: [
      defineWorkflow({
        name: 'order',
        version: 1,
        input: z.unknown(),
        timeoutMs: hours(1),
        run: (flow) => flow.signal('approved').catch(() => buy(flow, provider, 'seat')),
      }),
    ],
  }));

  expect(runs['cancelled-during at seat']).toBe(runs['no fault']);
});
