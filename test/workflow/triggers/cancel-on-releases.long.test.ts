// A release adds a `cancelOn` trigger beside real workers of release 1.9.0, and is rolled back.
import { hours, minutes, seconds } from 'pulsework';
import type { ExtendedFlow, WorkflowDefinition } from 'pulsework/workflow';
import { beforeEach, expect, test } from 'vitest';
import { z } from 'zod';
import { COMMIT_BY_VERSION } from '../../compat/stored-data.js';
import { ids } from '../../stories/support/story.js';
import { skipWithoutCommit } from '../../support/git-history.js';
import { current, twoReleases, type Release } from '../../support/workflow/two-releases.js';
import { Bookings } from './cancellable-booking.js';

const OLD_COMMIT = COMMIT_BY_VERSION['1.9.0'];
const Event = z.object({ type: z.string(), bookingId: z.string() });

beforeEach((context) => skipWithoutCommit(context, OLD_COMMIT));

/** Both releases start bookings from `events`. The new one has a second version, which `cancelTopic` cancels. */
function definitionsOf(release: Release, cancelTopic: string, run: (flow: ExtendedFlow) => Promise<void>) {
  const ofType = (type: string) => ({
    id: ({ payload }: { payload: z.infer<typeof Event> }) => {
      if (payload.type === type) return payload.bookingId;
      return release === current ? current.skip('another type') : (undefined as never);
    },
  });
  const onPlaced = release.startOn(release.topic('events', { payload: Event }), ofType('placed'));
  const first = { name: 'booking', version: 1, input: Event, triggers: [onPlaced], run };
  const definitions = [release.defineWorkflow(first)];
  if (release === current) {
    const onCancelled = release.cancelOn(release.topic(cancelTopic, { payload: Event }), ofType('cancelled'));
    definitions.push(release.defineWorkflow({ ...first, version: 2, triggers: [onPlaced, onCancelled] }));
  }
  return definitions as WorkflowDefinition[];
}

test.for([
  { where: 'its own topic', cancelTopic: 'cancellations' },
  { where: 'the topic of the starts', cancelTopic: 'events' },
])('no cancellation on $where is lost in a rolling deploy and a rollback', async ({ cancelTopic }) => {
  const bookings = new Bookings(hours(1));
  const { old, clock, broker, store, addWorker } = await twoReleases(
    (release) => definitionsOf(release, cancelTopic, bookings.run),
    OLD_COMMIT,
  );
  async function publish(type: 'placed' | 'cancelled', bookingIds: readonly string[]): Promise<void> {
    for (const bookingId of bookingIds) {
      const message = { payload: Buffer.from(JSON.stringify({ type, bookingId })), key: bookingId, properties: {} };
      await broker.publish(type === 'placed' ? 'events' : cancelTopic, message);
    }
    await clock.advanceBy(seconds(20));
  }
  const runsOf = (bookingIds: readonly string[]) =>
    Promise.all(bookingIds.map((id) => store.get({ name: 'booking', id })));
  const groups = ['before', 'mixed', 'early', 'before-rollback', 'mixed-rollback', 'kept'] as const;
  const [before = [], mixed = [], early = [], beforeRollback = [], mixedRollback = [], kept = []] = groups.map(
    (group) => ids(group, 8),
  );

  await addWorker(old);
  await publish('placed', [...before, ...beforeRollback]);

  const upgraded = await addWorker(current);
  await publish('cancelled', early);
  await publish('placed', [...mixed, ...mixedRollback, ...early, ...kept]);
  await publish('cancelled', [...before, ...mixed]);
  expect(new Set((await runsOf(mixed)).map((run) => run?.version))).toEqual(new Set([1, 2]));
  expect(new Set((await runsOf([...before, ...mixed, ...early])).map((run) => run?.status))).toEqual(
    new Set(['cancelled']),
  );

  await upgraded.stop();
  await publish('cancelled', [...beforeRollback, ...mixedRollback]);
  await clock.advanceBy(minutes(10));
  await addWorker(current);
  await clock.advanceBy(hours(1));

  const effectsOf = (bookingIds: readonly string[]) => new Set(bookingIds.map((id) => bookings.effectsOf(id).join()));
  expect(effectsOf([...before, ...mixed, ...beforeRollback, ...mixedRollback])).toEqual(new Set(['charge,refund']));
  expect(effectsOf(early)).toEqual(new Set(['']));
  expect(effectsOf(kept)).toEqual(new Set(['charge,ship']));
});
