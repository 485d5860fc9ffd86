// Rehearsals of releases that change a duration, a default, a schedule or an attempt limit.
import {
  days,
  defineHandler,
  fixedBackoff,
  hours,
  idempotent,
  memoryIdempotencyStore,
  retry,
  seconds,
  success,
  topic,
} from 'pulsework';
import { defineWorkflow, startOn, type ExtendedFlow, type WorkflowsOptions } from 'pulsework/workflow';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { passes, startFleet, verdictOf } from './verdicts.js';

interface Settings {
  readonly answerMs?: number;
  readonly pauseMs?: number;
  readonly timeoutMs?: number;
  readonly language?: () => string;
  readonly redact?: WorkflowsOptions['redact'];
}

function interviews({ answerMs = seconds(60), pauseMs = seconds(4), timeoutMs, language, redact }: Settings = {}) {
  const interview = defineWorkflow({
    name: 'interview',
    version: 1,
    input: z.object({ candidate: z.object({ language: z.string().default(language ?? (() => 'en')) }) }),
    timeoutMs,
    async run(flow: ExtendedFlow) {
      await flow.signal('answered', { timeoutMs: answerMs });
      await flow.sleep('pause', pauseMs);
    },
  });
  return { workflows: { ...running(interview).workflows, redact } };
}

/** One candidate has answered after 20 seconds, and the other has yet to answer. */
async function busyOffice(release = interviews()) {
  const fleet = await startFleet(release, 1);
  await fleet.workflows.start('interview', { id: 'ann', input: { candidate: {} } });
  await fleet.advanceBy(seconds(20));
  await fleet.workflows.signal('interview', 'ann', 'answered', null);
  await fleet.advanceBy(seconds(10));
  await fleet.workflows.start('interview', { id: 'bo', input: { candidate: {} } });
  return fleet;
}

describe('durations', () => {
  test('a duration causes a warning if it changes tenfold, or is shorter than runs have needed', async () => {
    const fleet = await busyOffice();
    const verdict = (settings: Settings) => verdictOf(fleet, interviews(settings));
    expect(await verdict({ pauseMs: 4 })).toMatchObject(passes(/would wait 4 ms instead of 4 s for sleep "pause"$/));
    expect(await verdict({ answerMs: hours(1) })).toMatchObject(passes(/1 h instead of 1 min for signal "answered"$/));
    expect(await verdict({ answerMs: seconds(15) })).toMatchObject(passes(/15 s instead of 1 min .* later .* 1 run$/));
    expect(await verdict({ timeoutMs: seconds(10) })).toMatchObject(
      passes(/time out after 10 s, but 1 of 1 completed .* "timeoutMs"/),
    );
    expect(await verdict({ answerMs: seconds(30), pauseMs: seconds(9), timeoutMs: seconds(40) })).toMatchObject(
      passes(),
    );
  });

  test('a duration has no finding once the running release has used it', async () => {
    const fleet = await busyOffice();
    await fleet.deploy(interviews({ answerMs: hours(1) }));
    await fleet.workflows.start('interview', { id: 'cy', input: { candidate: {} } });
    expect(await verdictOf(fleet, interviews({ answerMs: hours(1) }))).toMatchObject(passes());
  });
});

describe('defaults', () => {
  test('a default that senders rely on causes a warning if it changes, and is redacted', async () => {
    const fleet = await busyOffice();
    expect(await verdictOf(fleet, interviews({ language: () => 'fr' }))).toMatchObject(
      passes(/default of the input from {"candidate":{"language":"en"}} to {"candidate":{"language":"fr"}}/),
    );
    const redact = (text: string) => text.replaceAll(/"language":"\w+"/g, 'hidden');
    expect(await verdictOf(fleet, interviews({ language: () => 'fr', redact }))).toMatchObject(
      passes(/from {"candidate":{hidden}} to {"candidate":{hidden}}/),
    );
  });

  test('a default of the topic of a start trigger causes a warning if it changes, but not if it is generated', async () => {
    let serial = 0;
    const applying = (language: string) => {
      const input = z.object({
        id: z.string(),
        language: z.string().default(language),
        serial: z.number().default(() => serial++),
      });
      const triggers = [startOn(topic('applications', { payload: input }), { id: ({ payload }) => payload.id })];
      return running(defineWorkflow({ name: 'application', version: 1, input, triggers, run: async () => null }));
    };
    const fleet = await startFleet(applying('en'), 1);
    for (const id of ['ann', 'bo']) await fleet.publish('applications', { id });
    await fleet.advanceBy(seconds(2));
    expect(await verdictOf(fleet, applying('fr'))).toMatchObject(
      passes(/^warning: [^\n]* 2 recent messages [^\n]* from {"language":"en"} to {"language":"fr"}$/),
    );
    expect(await verdictOf(fleet, applying('en'))).toMatchObject(passes());
  });

  test('a default that is generated has no finding', async () => {
    let count = 0;
    const release = interviews({ language: () => `dialect-${count++}` });
    expect(await verdictOf(await busyOffice(release), release)).toMatchObject(passes());
  });
});

describe('schedules', () => {
  const report = defineWorkflow({ name: 'report', version: 1, input: z.null(), run: async () => null });
  const scheduled = (...schedules: { id: string; cron: string }[]) => ({
    workflows: {
      ...running(report).workflows,
      schedules: schedules.map((each) => ({ ...each, workflow: report, input: null })),
    },
  });
  const nightly = { id: 'nightly', cron: '0 2 * * *' };

  test('a schedule causes a warning if it is removed, is renamed or ticks at a very different rate', async () => {
    const fleet = await startFleet(scheduled(nightly), 1);
    const verdict = (...schedules: (typeof nightly)[]) => verdictOf(fleet, scheduled(...schedules));
    expect(await verdict()).toMatchObject(passes(/^warning: schedule "nightly" of workflow "report" .* would stop$/));
    expect(await verdict({ ...nightly, id: 'daily' })).toMatchObject(
      passes(/replaced by "daily", and both would tick/),
    );
    expect(await verdict({ ...nightly, cron: '0 2 * * * *' })).toMatchObject(passes(/every 1 h instead of every 1 d$/));
    expect(await verdict({ ...nightly, cron: '0 4 * * 1-5' }, { ...nightly, id: 'second' })).toMatchObject(passes());
  });

  test('a moved schedule causes a warning only if the deploy doubles or skips a tick', async () => {
    const at = (minute: number) => scheduled({ id: 'hourly', cron: `${minute} * * * *` });
    const fleet = await startFleet(at(2), 1);
    await fleet.advanceBy(seconds(180));
    expect(await verdictOf(fleet, at(50))).toMatchObject(
      passes(/"hourly" .* tick twice in one period .*:02:00.000Z and .*:50:00.000Z: .* 48 min apart instead of 1 h$/),
    );
    expect(await verdictOf(fleet, at(1))).toMatchObject(passes(/skip a period .*T01:01:00.000Z and .*T01:02:00/));
    expect(await verdictOf(fleet, at(2))).toMatchObject(passes());
    expect(await verdictOf(fleet, scheduled({ id: 'hourly', cron: '2,32 * * * *' }))).toMatchObject(passes());
  });

  test('a schedule has no finding once it has stopped', async () => {
    const fleet = await startFleet(scheduled(nightly), 1);
    await fleet.deploy(scheduled());
    await fleet.advanceBy(seconds(180));
    expect(await verdictOf(fleet, scheduled())).toMatchObject(passes());
  });
});

describe('handlers', () => {
  const scans = topic<string>('scans');

  test('a handler causes a warning if it would forget a key before its duplicates arrive', async () => {
    const store = memoryIdempotencyStore();
    const keeping = (ttlMs: number) => {
      const once = idempotent(scans, { key: ({ payload }) => payload, scope: 'scans', store, ttlMs });
      const handle = () => success();
      const handler = defineHandler({ name: 'file', source: scans, subscription: 'file', idempotent: once, handle });
      return { handlers: [handler], status: true };
    };
    const fleet = await startFleet(keeping(days(1)), 1);
    for (const id of ['a', 'a']) {
      await fleet.publish(scans, id);
      await fleet.advanceBy(seconds(20));
    }
    expect(await verdictOf(fleet, keeping(seconds(10)))).toMatchObject(
      passes(/"ttlMs" of 10 s, but 1 recent duplicate/),
    );
    expect(await verdictOf(fleet, keeping(hours(1)))).toMatchObject(passes());
  });

  test('a handler causes a warning if it would allow fewer attempts than recent messages needed', async () => {
    const allowing = (maxDeliveries: number) => ({
      handlers: [
        defineHandler({
          ...{ name: 'file', source: scans, subscription: 'file', retryTopic: true },
          redelivery: { maxDeliveries, backoff: fixedBackoff(seconds(5)) },
          handle: ({ attempt }) => (attempt < 4 ? retry('busy') : success()),
        }),
      ],
    });
    const fleet = await startFleet(allowing(8), 1);
    await fleet.publish(scans, 'a');
    await fleet.advanceBy(seconds(30));
    expect(await verdictOf(fleet, allowing(3))).toMatchObject(passes(/after 3 attempts, but 1 recent .* up to 4$/));
    expect(await verdictOf(fleet, allowing(4))).toMatchObject(passes());
  });
});
