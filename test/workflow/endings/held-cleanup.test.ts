// When a cleanup step that has used up its attempts holds the run. "render" ignores its signal, and returns in minute 2.
import { minutes } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import {
  cancel,
  charges,
  forever,
  ignore,
  play,
  reply,
  resume,
  startWorker,
  stopWorker,
  terminate,
  type Code,
  type Spec,
} from '../../support/workflow/timed-run.js';

const ONCE = { redelivery: { maxDeliveries: 1 } };
const FINISH = { ...ONCE, onCancel: 'finish' } as const;
const HOLD = { onExhausted: 'hold' } as const;

/** The first attempt fails after a minute. */
const removeWith =
  (options: object): Code =>
  (flow, { sleep, note }) =>
    flow.step(
      'remove',
      ({ attempt }) =>
        sleep(minutes(1)).then(() => (attempt > 1 ? note('removed') : Promise.reject(new Error('down')))),
      options,
    );
const remove = removeWith({ ...FINISH, ...HOLD });
const render: Code = (flow, { sleep }) => flow.step('render', () => sleep(minutes(2)));
const afterRender =
  (cleanUp: Code): Code =>
  (flow, tools) =>
    withCleanup(render(flow, tools), () => cleanUp(flow, tools));
const inScope: Code = (flow, tools) =>
  flow.scope('clean up', () => removeWith({ ...ONCE, ...HOLD })(flow, tools), { onCancel: 'finish' });

describe('a cancelled run is held by its cleanup', () => {
  it.each<[string, Spec]>([
    ['after a step that returned anyway', afterRender(remove)],
    ['with onStepExhausted', { run: afterRender(removeWith(FINISH)), onStepExhausted: 'hold' }],
    ['that was running already', (flow, tools) => flow.sleep('wait', 30_000).then(() => remove(flow, tools))],
    ['in a scope', afterRender(inScope)],
    [
      'in a scope, while the step of another branch still runs',
      (flow, tools) => flow.all([inScope(flow, tools), render(flow, tools)]),
    ],
  ])('%s, until it is resumed', async (_, spec) => {
    const run = await play(spec, { 0.75: cancel, 4: [cancel, stopWorker], 5: startWorker });
    expect(await run.endingAt(6)).toBe('stuck');
    await resume(run);

    expect([await run.endingAt(8), run.notes]).toEqual(['cancelled in minute 7', ['removed']]);
  });

  it('in another service, until it is resumed', async () => {
    const remote: Code = (flow) =>
      flow.step('remove', { topic: charges, input: 'a' }, { ...FINISH, ...HOLD, timeoutMs: minutes(1) });
    const run = await play(afterRender(remote), { 1: cancel });
    expect(await run.endingAt(6)).toBe('stuck');
    await resume(run);
    await run.at(6.1);
    await reply({ value: null }, 1)(run);

    expect(await run.endingAt(8)).toBe('cancelled in minute 6');
  });

  it('until it is terminated', async () => {
    const run = await play(afterRender(remove), { 1: cancel });
    expect(await run.endingAt(4)).toBe('stuck');
    await terminate(run);

    expect([await run.endingAt(6), run.notes]).toEqual(['terminated in minute 4', []]);
  });

  it('until the grace period of its timeout ends', async () => {
    const { endingAt } = await play({ run: afterRender(remove), timeoutMs: minutes(1), graceMs: minutes(5) });

    expect([await endingAt(4), await endingAt(8)]).toEqual(['stuck', 'cancelled in minute 6']);
  });
});

describe('a run is not held by a cleanup', () => {
  const unawaited: Code = async (flow, tools) => void remove(flow, tools).catch(ignore);

  it.each<[string, Spec, string]>([
    ['without a hold', afterRender(removeWith(FINISH)), 'failed in minute 3'],
    [
      'that may fail in a workflow that holds its other steps',
      {
        run: afterRender((...args) => removeWith({ ...FINISH, onExhausted: 'fail' })(...args).catch(ignore)),
        onStepExhausted: 'hold',
      },
      'cancelled in minute 3',
    ],
    ['that nothing awaits', afterRender(unawaited), 'cancelled in minute 3'],
    [
      'after another branch has ended the method',
      (flow, tools) => flow.all([afterRender(remove)(flow, tools), forever(flow)]),
      'cancelled in minute 3',
    ],
  ])('%s, after a cancellation', async (_, spec, ending) => {
    const { endingAt } = await play(spec, { 1: cancel });

    expect(await endingAt(5)).toBe(ending);
  });

  it.each<[string, Code]>([
    ['that outlives the method', unawaited],
    [
      'whose scope has timed out meanwhile',
      (flow, tools) => flow.scope('brief', () => remove(flow, tools), { timeoutMs: 1_000 }).catch(ignore),
    ],
  ])('%s', async (_, code) => {
    const { endingAt } = await play(code);

    expect(await endingAt(5)).toBe('completed in minute 1');
  });
});
