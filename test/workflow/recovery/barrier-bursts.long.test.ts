// A burst of waits after an outage outnumbers the barriers that a process publishes at once, and those that it remembers.
import { expect, it, onTestFinished } from 'vitest';
import { sleep } from '../../../src/core/base/async/waits.js';
import { seconds } from '../../../src/index.js';
import { FakeClock } from '../../../src/testing.js';
import { ControlPublisher } from '../../../src/workflow/client/control-publisher.js';
import { TopicCatchUp } from '../../../src/workflow/intake/topic-catch-up.js';
import { memoryRecords } from '../../support/workflow/memory-records.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const JOBS = Array.from({ length: 22_000 }, (_, n) => ({ name: 'job', id: `${n}` }));

it('each of 22,000 waits keeps its one barrier, and the oldest are forgotten once they have passed', async () => {
  const clock = new FakeClock();
  const { records } = await memoryRecords();
  let confirmation: Promise<undefined> | undefined;
  const publish = () => (confirmation ??= sleep(clock, 5).then(() => (confirmation = undefined)));
  const publisher = new ControlPublisher(
    {
      options: { clock },
      stalls: { stalled: () => () => undefined },
      fullName: (name) => name,
      publishers: { publishAll: publish, publishPlain: publish },
    },
    'me',
  );
  onTestFinished(() => publisher.close());
  let barrierCount = 0;
  const deps = { clock, logger: SILENT_LOGGER, records, newSeed: () => `${barrierCount++}` };
  const calls = new TopicCatchUp(deps, (key, callId) => publisher.sendWithReceipt(key, callId));
  async function countWaiting(keys: typeof JOBS): Promise<number> {
    const checks = Promise.all(keys.map((key) => calls.check(key)));
    await clock.advanceBy(seconds(1));
    return (await checks).filter((delayMs) => delayMs !== undefined).length;
  }
  calls.onOutage();
  await calls.observe({ label: 'reading', access: 'read' }, Promise.resolve());

  for (let round = 0; round < 2; round++) expect(await countWaiting(JOBS)).toBe(JOBS.length);
  expect(barrierCount).toBe(JOBS.length);

  for (const key of JOBS) calls.onBarrier(key, key.id);
  expect(await countWaiting(JOBS)).toBe(0);

  await countWaiting(JOBS.slice(0, 1_000).map(({ id }) => ({ name: 'other', id })));
  expect(JOBS.filter((key) => calls.mayExistFor(key, { createdMs: -1 }))).toEqual(JOBS.slice(0, 3_000));
});
