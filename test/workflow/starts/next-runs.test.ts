// What the next run of an id receives, and what does not begin one.
import { minutes, seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { main } from '../../support/workflow/deploys.js';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { oneWorker } from '../../support/workflow/one-worker.js';

const REUSABLE = { idReuse: 'after-end' };
const withSignal = (payload: unknown) => ({ id: 'a', input: null, signal: 'go', payload });

/** The first run needs ten seconds to clean up after its cancellation. */
async function cancelled() {
  const worker = await oneWorker([
    main((flow, input) => {
      if (input !== 'first') return flow.signal('go');
      return withCleanup(flow.signal('never'), () =>
        flow.step('unlock', () => worker.fleet.pause(seconds(10)), { onCancel: 'finish' }),
      );
    }, REUSABLE),
  ]);
  const first = await worker.start('main', 'a', 'first');
  await worker.outcomeOf(first.cancel());
  return { ...worker, first };
}

it('code that never reads the signal that began its run does not restart', async () => {
  let runs = 0;
  const { workflows, outcomeOf } = await oneWorker([main((flow) => flow.step('count', () => ++runs), REUSABLE)]);
  await outcomeOf(workflows.signalWithStart('main', withSignal(1)), minutes(1));

  expect(runs).toBe(1);
});

it.each(['cancel', 'terminate'] as const)(
  '%s() on the handle of a cancelled run leaves the start that waits for its end',
  async (stop) => {
    const { workflows, first, outcomeOf } = await cancelled();
    const starting = workflows.signalWithStart('main', withSignal('for the next run'));
    await outcomeOf(starting);
    await outcomeOf(first[stop]());

    expect(await outcomeOf((await starting).result(), seconds(11))).toBe('for the next run');
  },
);

it('cancel() on the handle of a waiting start withdraws that start', async () => {
  const { workflows, start, outcomeOf, fleet } = await cancelled();
  const next = await start('main', 'a', 'second');
  await outcomeOf(next.cancel());
  await fleet.advanceBy(seconds(11));

  expect(await workflows.describe('main', 'a')).toMatchObject({ status: 'cancelled', input: 'first' });
});

it('a signal from the handle of a cancelled run does not reach the next run', async () => {
  const { workflows, first, start, outcomeOf } = await cancelled();
  const next = await start('main', 'a', 'second');
  await outcomeOf(first.signal('go', 'for the first run'));
  await outcomeOf(workflows.signal('main', 'a', 'go', 'for the id'));

  expect(await outcomeOf(next.result(), seconds(11))).toBe('for the id');
});

it('a start that waits for a cancelled run is listed with its input, and keeps its timeout', async () => {
  const { workflows, outcomeOf, fleet } = await cancelled();
  const waitingStarts = async () => workflows.waitingStartsOf((await workflows.describe('main', 'a'))!);
  await outcomeOf(workflows.signal('main', 'a', 'other'));
  expect(await waitingStarts()).toEqual([]);
  await outcomeOf(workflows.start('main', { id: 'a', input: 'second', timeoutMs: minutes(1) }));
  expect(await waitingStarts()).toEqual([{ input: 'second' }]);
  await fleet.advanceBy(seconds(11));

  expect(await workflows.describe('main', 'a')).toMatchObject({
    input: 'second',
    status: 'running',
    timeoutMs: minutes(1),
  });
});

it('deleting an ended workflow whose id can be reused removes it', async () => {
  const { workflows, start, outcomeOf } = await oneWorker([main(async () => 1, REUSABLE)]);
  await start('main', 'a');

  expect([await outcomeOf(workflows.delete('main', 'a')), await workflows.describe('main', 'a')]).toEqual([
    true,
    undefined,
  ]);
});

it('a start that joined a run has the result of the run that continues it', async () => {
  const code = main(
    (flow, input) =>
      input === 'again' ? Promise.resolve('done') : flow.signal('go').then(() => flow.continueAsNew('again')),
    REUSABLE,
  );
  const { workflows, start, outcomeOf } = await oneWorker([code]);
  await start('main', 'a');
  const joined = await start('main', 'a');
  await outcomeOf(workflows.signal('main', 'a', 'go'));

  expect(await outcomeOf(joined.result(), seconds(1))).toBe('done');
});
