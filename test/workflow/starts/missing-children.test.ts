// How long a replacement waits for a child that the old run has asked for, but that does not exist.
import { seconds } from 'pulsework';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { forever, ignore, play, start, type Action, type Code } from '../../support/workflow/timed-run.js';

const takeId: Action = ({ api }) => api.start('upload', { id: 'taken', input: null });
const replace: Action = ({ api }) => api.start('main', { id: 'a', input: 'new', ifRunning: 'replace' });

it.each<[string, Code, number]>([
  ['may still be created', (flow) => flow.child('remote', null), 10],
  ['has rejected its input', (flow) => flow.child('upload', 'text').catch(ignore), 0],
  ['found its id taken', (flow) => flow.child('upload', null, { id: 'taken' }).catch(ignore), 0],
])('with a child that %s, the wait is as long as needed', async (_, startChild, waitSeconds) => {
  const run: Code = (flow, tools) =>
    tools.input === 'new'
      ? flow.step('begin', () => tools.clock.now())
      : startChild(flow, tools).then(() => forever(flow));
  const others = { upload: { run: forever, input: z.null() } };
  const { fleet, describeAt } = await play(
    { run, idReuse: 'after-end' },
    { 0: [takeId, start], 1: replace },
    { others },
  );
  const replacedMs = fleet.clock.now();
  const waitedMs = Number((await describeAt(2))?.result) - replacedMs;

  expect(waitedMs).toBeGreaterThanOrEqual(seconds(waitSeconds));
  expect(waitedMs).toBeLessThan(seconds(waitSeconds + 3));
});
