// A cancelled run ends, and compensates each charge that it knows of.
import { minutes, seconds } from 'pulsework';
import { describe, expect, it } from 'vitest';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import {
  cancel,
  ignore,
  pause,
  play,
  resume,
  unpause,
  startWorker,
  stopWorker,
  type Agenda,
  type Code,
} from '../../support/workflow/timed-run.js';

/** Attempt 1 fails in minute 1. Attempt 2 times out in minute 3, and then returns. Any later one returns at once. */
const charge =
  (options: object): Code =>
  (flow, { sleep, note }) =>
    flow.step(
      'charge',
      async ({ attempt }) => {
        if (attempt === 1) return sleep(minutes(1)).then(() => Promise.reject(new Error('busy')));
        if (attempt === 2) await sleep(minutes(2) + seconds(5));
        return `payment ${attempt}`;
      },
      { timeoutMs: minutes(2), redelivery: { maxDeliveries: 2 }, compensate: note, ...options },
    );
const HOLD = { onExhausted: 'hold' };

describe('the late result of a last attempt', () => {
  it.each<[string, object, Agenda, string]>([
    ['of a held step', HOLD, { 5: cancel }, 'cancelled'],
    ['of a held step, after a restart', HOLD, { 4: stopWorker, 5: startWorker, 6: cancel }, 'cancelled'],
    ['that arrives during a pause', HOLD, { 2: pause, 4: cancel, 5: unpause }, 'cancelled'],
  ])('%s is compensated', async (_, options, agenda, status) => {
    const run = await play(charge(options), agenda);

    expect([(await run.describeAt(10))?.status, run.notes]).toEqual([status, ['payment 2']]);
  });

  it('does not replace the rerun of a held step, because an aborted attempt may not know its result', async () => {
    const run = await play(charge({ ...HOLD, onCancel: 'rerun' }), { 5: cancel });

    expect([(await run.describeAt(10))?.status, run.notes]).toEqual(['cancelled', ['payment 3']]);
  });

  it('leaves a rerun stuck, so that a resume compensates the result of a whole attempt', async () => {
    const run = await play(charge({ onCancel: 'rerun' }), { 0.5: cancel });
    expect(await run.endingAt(5)).toBe('stuck');
    await resume(run);

    expect([(await run.describeAt(10))?.status, run.notes]).toEqual(['cancelled', ['payment 3']]);
  });

  it('is logged once', async () => {
    const run = await play(charge(HOLD));
    await run.at(5);

    expect(run.fleet.logs.filter(({ fields }) => fields['attempt'] === 2)).toMatchObject([{ level: 'error' }]);
  });

  it('still holds the run, and is not compensated after a resume', async () => {
    const run = await play(charge(HOLD));
    expect(await run.endingAt(5)).toBe('stuck');
    await resume(run);

    expect([(await run.describeAt(6))?.result, run.notes]).toEqual(['payment 3', []]);
  });
});

describe('a wait that a cancellation refuses, and that then loses a race', () => {
  const afterRace =
    (next: (approved: Promise<unknown>, ...args: Parameters<Code>) => Promise<unknown>): Code =>
    async (flow, tools) => {
      const screened = flow.step('screen', () => 'unsure');
      await tools.work('charge', minutes(2), { compensate: () => tools.note('refund') });
      const approved = flow.signal('approved');
      await flow.race({ approved, screened });
      return next(approved, flow, tools);
    };

  it.each<[string, Code]>([
    ['at once', afterRace((approved) => approved)],
    [
      'after catching the cancellation',
      afterRace((approved, _, { work }) =>
        work('ship')
          .catch(ignore)
          .then(() => approved),
      ),
    ],
    ['in cleanup', afterRace((approved, flow) => flow.scope('close', () => approved, { onCancel: 'finish' }))],
  ])('rejects if the code awaits it %s', async (_, code) => {
    const run = await play(code, { 1: cancel });

    expect([await run.endingAt(5), run.notes]).toEqual(['cancelled in minute 2', ['charge', 'refund']]);
  });

  it("delays the refund until its scope's timeout, as in earlier releases", async () => {
    const inner = afterRace((approved) => approved);
    const code: Code = (flow, tools) => flow.scope('order', () => inner(flow, tools), { timeoutMs: minutes(10) });
    const run = await play(code, { 1: cancel });

    expect([await run.endingAt(11), run.notes]).toEqual(['failed in minute 10', ['charge', 'refund']]);
  });

  it('loses a race in cleanup too', async () => {
    const code = afterRace((approved, flow, { work }) => {
      const close = () => flow.race({ approved, late: flow.sleep('last call', minutes(5)) }).then(() => work('close'));
      return withCleanup(work('ship'), () => flow.scope('close', close, { onCancel: 'finish' }));
    });
    const run = await play(code, { 1: cancel });

    expect([await run.endingAt(9), run.notes]).toEqual(['cancelled in minute 7', ['charge', 'close', 'refund']]);
  });
});
