// The recipes of docs/guides/production/dashboard.md in a fleet.
import { minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { callAdminRoute } from './admin-route.js';
import { HANDLER_EVENTS } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { ids, startFleet } from '../support/story.js';

async function startMailers(workers: number) {
  const queue = { emptiedAtMs: 0 };
  const begun: string[] = [];
  const fleet = await startFleet(
    ({ sleep, name }) => {
      async function send(address: string) {
        begun.push(address);
        if (address === 'bouncing') throw new Error('mailbox full');
        await sleep(seconds(20));
      }
      const { Mailer } = loadRecipe('dashboard', 'mailer.ts', { send, emptiedAtMs: () => queue.emptiedAtMs }) as {
        Mailer: new () => object;
      };
      return { status: true, handlers: [Mailer], ...(name === 'operator' && { only: [] }) };
    },
    { workers },
  );
  const call = (command?: string) => fleet.operate((config, transport) => callAdminRoute(config, transport, command));
  return { fleet, queue, begun, call };
}

it('the route counts, pauses and resumes a handler of two workers, and the pause outlasts a deploy', async () => {
  const { fleet, begun, call } = await startMailers(2);
  for (const address of ids('user', 40)) await fleet.publish('mails', address);
  await fleet.advanceBy(seconds(5));
  expect((await call()).body).toEqual([
    {
      handler: 'Mailer.send',
      subscription: 'mailer',
      state: 'running',
      waiting: 8,
      running: 32,
      dead: 0,
      whyUnknown: {},
      blockedKeys: [],
    },
  ]);

  expect(await call('Mailer.send/pause')).toMatchObject({ status: 200, body: { confirmed: { length: 2 } } });
  await fleet.restart();
  expect((await call()).body).toMatchObject([{ state: 'paused', waiting: 8, running: 0 }]);

  expect(await call('Mailer.send/resume')).toMatchObject({ status: 200, body: { confirmed: { length: 2 } } });
  await fleet.advanceBy(minutes(1));
  expect((await call()).body).toMatchObject([{ state: 'running', waiting: 0, running: 0 }]);
  expect(begun.toSorted()).toEqual(ids('user', 40));
});

it.each(HANDLER_EVENTS)('an emptied queue starts only later mails, through %s', async (_, event) => {
  const { fleet, queue, begun, call } = await startMailers(3);
  await fleet.publish('mails', 'delayed', { deliverAfterMs: minutes(6) });
  for (const address of ['bouncing', ...ids('user', 80)]) await fleet.publish('mails', address);
  await fleet.advanceBy(seconds(1));

  queue.emptiedAtMs = fleet.clock.now();
  begun.length = 0;
  await event(fleet);
  await fleet.publish('mails', 'later');
  await fleet.advanceBy(minutes(7));

  expect(begun).toEqual(['later']);
  expect((await call()).body).toMatchObject([{ waiting: 0, running: 0, dead: 0 }]);
});
