// The last release leaves a run alone once it has read the clock or received a value of Temporal, and continues all others.
import { hours, minutes } from 'pulsework';
import type { ExtendedFlow } from 'pulsework/workflow';
import { beforeEach, expect, it } from 'vitest';
import { z } from 'zod';
import { LAST_RELEASE } from '../../compat/stored-data.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases } from '../../support/workflow/two-releases.js';

beforeEach((context) => skipWithoutCommit(context, LAST_RELEASE));

const NOON = Temporal.Instant.from('2026-01-01T12:00:00Z');

interface Case {
  readonly name: string;
  readonly obtain: (flow: ExtendedFlow, input: unknown) => unknown;
  readonly input?: unknown;
  readonly afterRollback: 'completed' | 'running';
}

it.each<Case>([
  { name: 'flow.now()', obtain: (flow) => flow.now(), afterRollback: 'completed' },
  { name: 'a stored Date', obtain: (flow) => flow.step('load', () => new Date(5)), afterRollback: 'completed' },
  { name: 'Date.now()', obtain: () => Date.now(), afterRollback: 'running' },
  { name: 'an Instant from a step', obtain: (flow) => flow.step('load', () => NOON), afterRollback: 'running' },
  { name: 'an Instant as its input', obtain: (_, input) => input, input: NOON, afterRollback: 'running' },
])('a run with $name keeps its value through a rollback and the next upgrade', async (each) => {
  const used: string[] = [];
  const fleet = await twoReleases(
    (release) => [
      release.defineWorkflow({
        name: 'order',
        version: 1,
        input: z.unknown(),
        async run(flow, input) {
          const value = String(await each.obtain(flow, input));
          await flow.step('quote', () => void used.push(value));
          await flow.sleep('think', minutes(10));
          await flow.step('charge', () => void used.push(value));
        },
      }),
    ],
    LAST_RELEASE,
  );
  const status = async () => (await fleet.store.get({ name: 'order', id: 'A' }))?.status;
  const first = await fleet.addWorker(current);
  await first.workflows.start('order', { id: 'A', input: each.input ?? null });
  await fleet.clock.advanceBy(minutes(1));
  await first.stop();

  await fleet.addWorker(fleet.old);
  await fleet.clock.advanceBy(minutes(20));
  expect(await status()).toBe(each.afterRollback);
  await fleet.addWorker(current);
  await fleet.clock.advanceBy(hours(1));

  expect(await status()).toBe('completed');
  expect(used).toEqual([used[0], used[0]]);
});

it('a run that the last release has taken past a misplaced outcome continues', async () => {
  const fleet = await twoReleases(
    ({ defineWorkflow, poison }) => [
      defineWorkflow({
        name: 'order',
        version: 1,
        input: z.null(),
        updates: { add: { input: z.null() } },
        async run(flow) {
          flow.onUpdate('add', () => poison('full'));
          await flow.scope('reserve', async () => poison('sold out'));
          await flow.step('pack', () => [poison('broken')]);
          await flow.sleep('think', minutes(10));
        },
      }),
    ],
    LAST_RELEASE,
  );
  const first = await fleet.addWorker(fleet.old);
  const handle = await first.workflows.start('order', { id: 'A', input: null });
  await Promise.all([handle.update('add', null), fleet.clock.advanceBy(minutes(1))]);
  await first.stop();

  await fleet.addWorker(current);
  await fleet.clock.advanceBy(minutes(20));

  expect(await fleet.store.get({ name: 'order', id: 'A' })).toMatchObject({ status: 'completed' });
});
