// With every step declared and an `outage` rule, a four-hour outage of any provider needs no person.
import { isDeepStrictEqual } from 'node:util';
import { ServiceOutage, hours, minutes, poison } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type RunningStep } from 'pulsework/workflow';
import { z } from 'zod';
import { refusedFetch } from '../../support/servers/http-service.js';
import type { Campaign } from '../campaign.js';

const PROVIDERS = ['quote', 'charge', 'ship', 'refund'] as const;
/** A probe of each run once a minute would make 240 calls for each. */
const MAX_CALLS_PER_ORDER = 10;
/** Three workers probe once a minute. */
const MAX_SHARED_PROBES = 3 * 260;

class Providers {
  readonly effects = new Map<string, string>();
  isDown = true;
  refusedCount = 0;

  constructor(private readonly refusal: Error) {}

  /** Its input is the provider that is down for it. An order reaches `refund` because it is sold out. */
  readonly order = defineWorkflow({
    name: 'order',
    version: 1,
    input: z.enum(PROVIDERS),
    outage: [{ dependency: 'network', errors: [ServiceOutage] }],
    run: async (flow, failing) => {
      const call = (provider: string, step: RunningStep) => this.#serve(provider, provider === failing, step);
      await flow.step('quote', (step) => call('quote', step), { compensate: 'unnecessary' });
      await flow.step('charge', (step) => call('charge', step), { compensate: (_, step) => call('refund', step) });
      await flow.step('ship', (step) => (failing === 'refund' ? poison('sold out') : call('ship', step)), {
        compensate: 'impossible',
      });
    },
  });

  #serve(provider: string, isAffected: boolean, { idempotencyKey }: RunningStep): void {
    if (this.isDown && isAffected) {
      this.refusedCount += 1;
      throw this.refusal;
    }
    this.effects.set(idempotencyKey, provider);
  }
}

function countEach(values: Iterable<string>): Record<string, number> {
  return Object.fromEntries([...Map.groupBy(values, String)].map(([value, { length }]) => [value, length]));
}

/** @param each the number of orders that wait for each provider. @returns the violations */
export async function outlastOutage(each: number): Promise<readonly string[]> {
  const providers = new Providers(await refusedFetch());
  const { order } = providers;
  const total = each * PROVIDERS.length;
  await using fleet = await testFleet({ workflows: { store: memoryWorkflowStore(), definitions: [order] } });
  const violations: string[] = [];
  const check = (subject: string, values: Iterable<string>, expected: Record<string, number>): void => {
    const counts = countEach(values);
    if (!isDeepStrictEqual(counts, expected)) violations.push(`${subject}: ${JSON.stringify(counts)}`);
  };
  const statuses = async () => (await fleet.workflows.list({ name: 'order', limit: total })).map((run) => run.status);
  for (let index = 0; index < total; index++) {
    await fleet.workflows.start(order, { id: `order-${index}`, input: PROVIDERS[index % PROVIDERS.length]! });
  }

  await fleet.advanceBy(hours(4));
  check('the runs at the end of the outage', await statuses(), { running: total });
  providers.isDown = false;
  await fleet.advanceBy(minutes(10));

  check('the runs ten minutes later', await statuses(), { completed: 3 * each, failed: each });
  check('the effects', providers.effects.values(), { quote: total, charge: total, ship: 3 * each, refund: each });
  const maxCalls = MAX_CALLS_PER_ORDER * total + MAX_SHARED_PROBES;
  if (providers.refusedCount > maxCalls) violations.push(`the providers have refused ${providers.refusedCount} calls`);
  return violations;
}

export const sagaOutagesCampaign: Campaign = {
  name: 'saga-outages',
  says: 'takes 1,000 sagas through a four-hour outage of a read, a payment, a shipment or a refund; none needs an operator',
  defaultRuns: 1,
  runLimitMs: 1_800_000,
  run: () => outlastOutage(250),
};
