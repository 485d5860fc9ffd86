// "Skip a compensation that was done by hand" of docs/guides/incidents/repair-workflows.md, with its commands as they are printed.
import { fixedBackoff, minutes, poison, seconds } from 'pulsework';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { runCli } from '../../support/fixtures/run-cli.js';
import { startDevBroker } from '../../support/servers/dev-broker.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { commandsBySection } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

const SECTION = new Map(commandsBySection('repair-workflows')).get('Skip a compensation that was done by hand') ?? [];
const [PAUSE = '', , , MARK_DONE = '', UNPAUSE = '', ...CANCEL_AND_RESUME] = SECTION;
const redelivery = { maxDeliveries: 3, backoff: fixedBackoff(minutes(1)) };

/** Starts the order `A-1` while the courier and the bank are down. */
async function startOrder(answerOfCourier: () => unknown) {
  const ledger: string[] = [];
  const state = { isDown: true, returnsEarly: false };
  function refund(): void {
    if (state.returnsEarly) return;
    if (state.isDown) throw new Error('bank error');
    ledger.push('refund');
  }
  async function run(flow: ExtendedFlow): Promise<void> {
    await flow.step('reserve', () => ledger.push('reserve'), { compensate: () => ledger.push('release') });
    await flow.step('charge', () => ledger.push('charge'), { compensate: { run: refund, redelivery } });
    const ship = () => (state.isDown ? answerOfCourier() : ledger.push('ship'));
    await flow.step('ship', ship, { redelivery, onExhausted: 'hold' });
  }
  const checkout = defineWorkflow({ name: 'checkout', version: 1, input: z.null(), run });
  const workflowStore = memoryWorkflowStore();
  const fleet = await startFleet(running(checkout), { workflowStore });
  const broker = await startDevBroker();
  onTestFinished(() => broker.close());
  // The workers' clock is virtual, so a command must take its time from the store.
  const now = async () => fleet.clock.now();
  const store = storeWith(workflowStore, { name: 'shared', close: async () => undefined, now });
  const setup = { env: { PULSAR_URL: broker.serviceUrl }, config: { workflows: { store, definitions: [checkout] } } };
  await fleet.workflows.start(checkout, { id: 'A-1', input: null });

  async function paste(command: string): Promise<number> {
    const { code } = await runCli(command.split(' ').slice(1), setup);
    await fleet.advanceBy(minutes(1));
    return code;
  }
  const status = async () => (await fleet.workflows.describe(checkout, 'A-1'))?.status;
  return { fleet, ledger, state, paste, status };
}

const reject = () => poison('no courier');
const fail = () => Promise.reject(new Error('courier error'));

it('a stuck refund that is marked as done never runs, although each command is pasted twice', async () => {
  const { fleet, ledger, state, paste, status } = await startOrder(reject);
  await fleet.advanceBy(minutes(10));
  expect(await status()).toBe('stuck');
  state.isDown = false;

  const codes: number[] = [];
  for (const command of [PAUSE, PAUSE, MARK_DONE, MARK_DONE, UNPAUSE, UNPAUSE]) codes.push(await paste(command));

  expect(codes).toEqual([0, 0, 0, 1, 0, 1]);
  expect([await status(), ledger]).toEqual(['failed', ['reserve', 'charge', 'release']]);
});

it.each([
  { state: 'retries its shipment', answer: fail, afterMs: seconds(5), before: 'running', after: 'cancelled' },
  { state: 'holds its shipment', answer: fail, afterMs: minutes(10), before: 'stuck', after: 'cancelled' },
  { state: 'retries its refund', answer: reject, afterMs: seconds(5), before: 'running', after: 'failed' },
])('a run that $state is neither shipped nor refunded again', async ({ answer, afterMs, before, after }) => {
  const { fleet, ledger, state, paste, status } = await startOrder(answer);
  await fleet.advanceBy(afterMs);
  expect(await status()).toBe(before);

  expect(await paste(PAUSE)).toBe(0);
  expect(await paste(MARK_DONE)).toBe(1);
  state.returnsEarly = true;
  state.isDown = false;
  for (const command of [...CANCEL_AND_RESUME, ...CANCEL_AND_RESUME]) await paste(command);
  if (answer === fail) expect(await paste('pulsework workflows mark-failed checkout A-1 ship --yes')).toBe(0);

  expect([await status(), ledger]).toEqual([after, ['reserve', 'charge', 'release']]);
});
