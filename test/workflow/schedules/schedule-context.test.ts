// The runs of `schedules.set` have the context that plugins supplied to that call.
import { AsyncLocalStorage } from 'node:async_hooks';
import { minutes, seconds, type Plugin } from 'pulsework';
import { testFleet } from 'pulsework/testing';
import { Workflow, memoryWorkflowStore, type ExtendedFlow, type WorkflowsOptions } from 'pulsework/workflow';
import { expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { testCodec } from '../../support/workflow/test-codec.js';

const EVERY_MINUTE = { everyMs: minutes(1), input: null };

async function started(options: Partial<WorkflowsOptions> = {}) {
  const tenant = new AsyncLocalStorage<string | undefined>();
  const tenants: Plugin = {
    name: 'tenants',
    onCreate: ({ parentProperties: parent }) => ({ tenant: parent ? parent['tenant'] : tenant.getStore() }),
    aroundStep: ({ attributes }, next) => tenant.run(attributes['tenant'], next),
  };
  const seen: (string | undefined)[] = [];
  @Workflow('basket', { version: 1, input: z.null() })
  class Basket {
    async run(flow: ExtendedFlow) {
      await flow.step('order', () => void seen.push(tenant.getStore()));
    }
  }
  const workflows = { store: memoryWorkflowStore(), definitions: [Basket], ...options };
  const fleet = await testFleet({ plugins: [tenants], workflowCodec: testCodec(), workflows }, { workers: 2 });
  onTestFinished(() => fleet.close());
  const { schedules } = fleet.workflows;
  return {
    fleet,
    tenant,
    schedules,
    setAs: (name: string | undefined, given: object = {}) =>
      tenant.run(name, () => schedules.set('basket', 'weekly', { ...EVERY_MINUTE, ...given })),
    /** Returns the tenants of the runs that start in that time. */
    tenantsIn: async (ms: number) => {
      await fleet.advanceBy(ms);
      return [...new Set(seen.splice(0))];
    },
  };
}

it('a tick runs as the tenant that has set the schedule', async () => {
  const { setAs, schedules, tenantsIn } = await started();
  await setAs('north', { attributes: { plan: 'gold' } });

  expect(await tenantsIn(minutes(3))).toEqual(['north']);
  expect((await schedules.describe('basket', 'weekly'))?.attributes).toEqual({ tenant: 'north', plan: 'gold' });
});

it('a manual trigger runs as the tenant of the schedule, and not of its caller', async () => {
  const { setAs, tenant, schedules, tenantsIn } = await started();
  await setAs('north');
  await schedules.pause('basket', 'weekly');
  await tenant.run('south', () => schedules.trigger('basket', 'weekly'));

  expect(await tenantsIn(seconds(30))).toEqual(['north']);
});

it.each([
  { change: 'in the context of another tenant', caller: 'south', attributes: undefined, expected: 'south' },
  { change: 'without a context', caller: undefined, attributes: undefined, expected: 'north' },
  { change: 'that names a tenant', caller: undefined, attributes: { tenant: 'west' }, expected: 'west' },
])('a schedule runs as $expected after a change $change', async ({ caller, attributes, expected }) => {
  const { setAs, schedules, tenantsIn } = await started();
  await setAs('north', { attributes: { plan: 'gold' } });
  await setAs(caller, { attributes });
  await setAs(caller, { attributes });

  expect(await tenantsIn(minutes(3))).toEqual([expected]);
  expect((await schedules.describe('basket', 'weekly'))?.attributes).toEqual({ tenant: expected });
});

it('a schedule does not inherit the context of a deleted one', async () => {
  const { setAs, schedules, tenantsIn } = await started();
  await setAs('north');
  await schedules.delete('basket', 'weekly');
  await setAs(undefined);

  expect(await tenantsIn(minutes(3))).toEqual([undefined]);
});

it('setting a schedule that the config owns is refused', async () => {
  const { setAs, schedules } = await started({ schedules: [{ workflow: 'basket', id: 'weekly', ...EVERY_MINUTE }] });

  await expect(setAs('north', { everyMs: minutes(5) })).rejects.toMatchObject({ code: 'ILLEGAL_STATE' });
  expect(await schedules.describe('basket', 'weekly')).toMatchObject({ everyMs: minutes(1), isInConfig: true });
});
