// A run whose step keeps crashing its workers waits longer and longer, and meanwhile takes only a cancellation.
import { hours, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { cancel, play, signal, type Code } from '../../support/workflow/timed-run.js';

const BACKING_OFF = 'workflow is backing off';

const run: Code = (flow, { crash, note }) => {
  flow.onSignal('item', async () => note('item'));
  return flow.all([flow.sleep('remind', hours(1)), flow.step('parse', crash)]);
};

/** Replaces each worker that crashes, until the run has begun its second backoff. */
async function inSecondBackoff() {
  const played = await play(run);
  const { fleet, logged } = played;
  for (let looks = 0; looks < 100 && logged(BACKING_OFF).length < 2; looks++) {
    if (!fleet.worker(1).isRunning) await fleet.worker(1).restart();
    await fleet.advanceBy(seconds(10));
  }
  return played;
}

it('a signal during a crash backoff waits, and causes no further warning', async () => {
  const played = await inSecondBackoff();
  await signal('item')(played);
  await played.fleet.advanceBy(seconds(1));

  expect(played.logged(BACKING_OFF)).toMatchObject([{ step: 'step "parse"' }, { step: 'step "parse"' }]);
  expect((await played.handle.describe())?.waits.map(({ name }) => name)).toEqual(['parse', 'remind']);
  expect(played.notes).toEqual([]);
});

it('a cancellation during a crash backoff ends the other waits at once, and overtakes a signal', async () => {
  const played = await inSecondBackoff();
  await signal('item')(played);
  await cancel(played);
  await played.fleet.advanceBy(seconds(1));

  expect((await played.handle.describe())?.waits.map(({ name }) => name)).toEqual(['parse']);
  expect(played.notes).toEqual([]);
});
