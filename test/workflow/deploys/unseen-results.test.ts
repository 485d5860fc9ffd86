// A result can be stored before the code receives it. The code that follows it must still take a patch, and cancel a child.
import { minutes, poison } from 'pulsework';
import { testWorkflow } from 'pulsework/testing';
import { describe, expect, it } from 'vitest';
import { define } from '../../support/workflow/fleet-tools.js';
import {
  deploy,
  forever,
  ignore,
  pause,
  play,
  unpause,
  retry,
  signal,
  terminate,
  type Agenda,
  type Code,
} from '../../support/workflow/timed-run.js';

const withPatches = (run: Code) => ({ run, patches: { current: ['dearer', 'fallback', 'a', 'b'] } });

/** The turn of "measure" issues no command. */
const quote =
  (hasPatch: boolean): Code =>
  async (flow, { work }) => {
    const accepted = flow.signal('accepted');
    await work('measure', minutes(2));
    const price = hasPatch && flow.patched('dearer') ? 12 : 10;
    await accepted;
    return price;
  };

describe('a run that is paused during a step', () => {
  it.each<[string, boolean, Agenda, number]>([
    ['takes a patch that was live at its start', true, { 3: unpause }, 12],
    ['takes a patch that is deployed during the pause', false, { 3: deploy(withPatches(quote(true))), 4: unpause }, 12],
    ['skips a patch that is deployed after the resume', false, { 3: unpause, 4: deploy(withPatches(quote(true))) }, 10],
    [
      'skips a patch that is deployed during a second pause',
      false,
      { 3: unpause, 4: pause, 5: deploy(withPatches(quote(true))), 6: unpause },
      10,
    ],
  ])('%s', async (_, hasPatch, agenda, price) => {
    const run = await play(withPatches(quote(hasPatch)), { 1: pause, ...agenda, 8: signal('accepted') });

    expect(await run.describeAt(9)).toMatchObject({ status: 'completed', result: price });
  });

  it('takes the patch after a failure that it catches', async () => {
    const code: Code = async (flow, { sleep }) => {
      await flow.step('try', () => sleep(minutes(2)).then(() => poison('no'))).catch(ignore);
      return flow.patched('fallback');
    };
    const run = await play(withPatches(code), { 1: pause, 3: unpause });

    expect(await run.describeAt(4)).toMatchObject({ result: true });
  });

  it('takes the patches after parallel steps when it is terminated and retried', async () => {
    const code: Code = (flow, { work }) =>
      flow.all(['a', 'b'].map((name) => work(name, minutes(2)).then(() => flow.patched(name))));
    const run = await play(withPatches(code), { 1: pause, 3: terminate, 4: retry });

    expect([(await run.describeAt(5))?.result, run.notes]).toEqual([
      [true, true],
      ['a', 'b'],
    ]);
  });

  it('takes the patches after parallel steps in its fork', async () => {
    const code: Code = (flow, { work }) =>
      flow.all(['a', 'b'].map((name) => work(name, minutes(2)).then(() => flow.patched(name))));
    const run = await play(withPatches(code), {
      1: pause,
      2.5: ({ fleet }) => fleet.workflows.terminate('main', 'a'),
      3: ({ fleet }) => fleet.workflows.fork('main', 'a', { id: 'copy' }),
    });

    expect(await run.describeAt(4, 'copy')).toMatchObject({ result: [true, true] });
  });

  it.each([
    { name: 'cancels its scope', status: 'completed' },
    { name: 'fails the run', status: 'failed' },
  ])('cancels a child if the first of two results $name', async ({ status }) => {
    const code: Code = (flow, { work }) => {
      const delivery = flow.scope('delivery', () => flow.child('parcel', null, { id: 'P' }));
      const stop = () => (status === 'failed' ? Promise.reject(new Error('out of stock')) : delivery.cancel());
      return flow.all([work('first', minutes(2)).then(stop), work('second', minutes(3)), delivery.catch(ignore)]);
    };
    const run = await play(code, { 1: pause, 4: unpause }, { others: { parcel: forever } });

    expect(await run.describeAt(5)).toMatchObject({ status });
    expect(await run.api.describe('parcel', 'P')).toMatchObject({ status: 'cancelled' });
  });

  it('keeps the path of a kept result after a retry', async () => {
    const run = await play(withPatches(quote(false)), {
      1: pause,
      3: terminate,
      4: retry,
      5: deploy(withPatches(quote(true))),
    });
    await signal('accepted')(run);

    expect(await run.describeAt(8)).toMatchObject({ result: 10 });
  });
});

it.each([
  { name: 'a pause', agenda: { 1: pause, 3: unpause }, strict: false },
  { name: 'a strict test', agenda: {}, strict: true },
])('a retry after $name reruns a failed step that the code had yet to await', async ({ agenda, strict }) => {
  let isRepaired = false;
  const trip: Code = async (flow, { sleep }) => {
    const book = (name: string, ms: number) => () => sleep(ms).then(() => (isRepaired ? name : poison('down')));
    const hotel = flow.step('hotel', book('hotel', minutes(2)));
    return [await flow.step('flight', book('flight', minutes(4))), await hotel];
  };
  const run = await play(trip, { ...agenda, 6: [() => (isRepaired = true), retry] }, { strict });

  expect(await run.describeAt(15)).toMatchObject({ result: ['flight', 'hotel'] });
});

it('a strict test takes a patch after more parallel steps than a record lists', async () => {
  const job = define(
    'job',
    async (flow) => {
      await flow.all(Array.from({ length: 120 }, (_, n) => flow.step(`item ${n}`, () => n)));
      return flow.patched('summary');
    },
    { current: ['summary'] },
  );
  const test = await testWorkflow(job, { strict: true });
  await test.start(job, { id: 'a', input: null });

  expect(await test.result(job, 'a')).toBe(true);
  await test.close();
});
