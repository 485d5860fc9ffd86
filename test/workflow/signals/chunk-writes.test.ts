// Which chunks of a step reach its stream: those of abandoned attempts, of a burst, and of the original of a fork.
import { fixedBackoff, minutes, poison } from 'pulsework';
import type { ExtendedFlow, ExtendedStep } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { readEvents, shownChunks, valuesAndResets } from '../../support/workflow/stream-tools.js';
import {
  play,
  retry,
  start,
  stopWithholding,
  type Action,
  type Code,
  type TimedRun,
} from '../../support/workflow/timed-run.js';

const streams = { log: z.string() };
const LARGE = 'x'.repeat(100_000);

const writing = (flow: ExtendedFlow, run: (step: ExtendedStep) => unknown, options = {}) =>
  flow.step('write', run, options);

async function eventsAt({ fleet, at }: TimedRun, minute: number, id = 'a') {
  await at(minute);
  return readEvents(fleet.workflows.handle('main', id).stream('log'));
}

it.each([
  ['during the backoff', 2.5],
  ['during the next attempt', 3.25],
])('the chunk of an abandoned attempt is dropped %s, while another step runs', async (_, lateMinute) => {
  const run: Code = (flow, { sleep, work }) =>
    flow.all([
      work('other', minutes(3.75)),
      writing(
        flow,
        async (step) => {
          await sleep(minutes(step.attempt === 1 ? lateMinute : 0.5));
          await step.write('log', `attempt ${step.attempt}`);
        },
        { timeoutMs: minutes(1), redelivery: { backoff: fixedBackoff(minutes(1)) } },
      ),
    ]);

  expect(valuesAndResets(await eventsAt(await play({ run, streams }), 4))).toEqual(['attempt 2']);
});

it('every write of a burst that exceeds the buffer resolves', async () => {
  const run: Code = (flow) =>
    writing(flow, (step) => Promise.all(Array.from({ length: 14 }, () => step.write('log', LARGE))).then(() => 'sent'));
  const { describeAt } = await play({ run, streams });

  expect((await describeAt(1))?.result).toBe('sent');
});

it('a retry copies the chunks of many steps in writes of a few MiB', async () => {
  const run: Code = async (flow) => {
    for (let n = 0; n < 6; n++) {
      await writing(flow, async (step) => {
        for (let chunk = 0; chunk < 8; chunk++) await step.write('log', LARGE);
      });
    }
    await flow.step('send', () => (flow.run === 1 ? poison('down') : 'sent'));
  };
  const played = await play({ run, streams });
  await played.at(1);
  const write = vi.spyOn(played.memory, 'write');
  await retry(played);

  expect(shownChunks(await eventsAt(played, 2))).toHaveLength(48);
  expect(Math.max(...write.mock.calls.map((call) => JSON.stringify(call).length))).toBeLessThan(3 * 2 ** 20);
});

describe('a fork has only its own chunks if, before a worker runs it,', () => {
  const run: Code = async (flow) => {
    await writing(flow, (step) => step.write('log', 'draft'));
    await flow.step('finish', (step) => step.write('log', 'final'));
  };
  const fork: Action = ({ fleet, withheld }) => (
    withheld.add('b'),
    fleet.workflows.fork('main', 'a', { id: 'b', from: 'finish' })
  );
  const remove: Action = ({ handle }) => handle.delete();

  it.each([
    ['its original is deleted', [remove]],
    ['another workflow takes the id of its original', [remove, start]],
  ])('%s', async (_, actions) => {
    const played = await play({ run, streams }, { 1: [fork, ...actions], 2: stopWithholding });

    expect(shownChunks(await eventsAt(played, 3, 'b'))).toEqual(['final']);
  });
});
