// The recipes and warnings for Temporal and BullMQ in docs/guides/start/coming-from.md, on three workers.
import { days, defineHandler, hours, minutes, seconds, topic } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import {
  defineWorkflow,
  remoteStep,
  stepFailure,
  stepResult,
  type ExtendedFlow,
  type WorkflowDefinition,
} from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';
import { SHORT_EVENTS, crashAll } from '../support/events.js';
import { loadRecipe } from '../support/runbook-commands.js';
import { running, startFleet } from '../support/story.js';

type Request<Input> = (workflows: TestFleet['workflows'], input: Input) => Promise<unknown>;

it('three requests a night make one scan on each of seven nights', async () => {
  const load = (declared: object) =>
    loadRecipe('workflow-client', 'scan.ts', declared) as { Scan: WorkflowDefinition; requestScan: Request<string> };
  const { requestScan } = load({});
  let scans = 0;
  const fleet = await startFleet(({ sleep }) =>
    running(
      load({
        scanLibrary: () =>
          sleep(seconds(5)).then(() => {
            scans++;
          }),
      }).Scan,
    ),
  );

  for (let night = 1; night <= 7; night++) {
    for (const { workflows } of fleet.workers) await requestScan(workflows, 'photos');
    if (night === 2) await fleet.restart();
    await fleet.advanceBy(days(1));
    expect(scans).toBe(night);
  }
});

it('a run that ends with a sleep ignores requests until the sleep is over', async () => {
  const scanned: number[] = [];
  const scan = defineWorkflow({
    name: 'scan',
    version: 1,
    input: z.number(),
    idReuse: 'after-end',
    async run(flow, hour) {
      await flow.step('scan', () => void scanned.push(hour));
      await flow.sleep('throttle', minutes(150));
    },
  });
  const fleet = await startFleet(running(scan));

  for (let hour = 0; hour < 7; hour++) {
    await fleet.workflows.start(scan, { id: 'photos', input: hour });
    if (hour === 1) await fleet.restart();
    await fleet.advanceBy(hours(1));
  }

  expect(scanned).toEqual([0, 3, 6]);
});

describe('a call that must not repeat', () => {
  const announcing = (run: (flow: ExtendedFlow) => Promise<unknown>) =>
    running(defineWorkflow({ name: 'announce', version: 1, input: z.null(), run }));
  const ONE_ATTEMPT = { redelivery: { maxDeliveries: 1 } };

  async function announceThrough(fleet: TestFleet, event: (fleet: TestFleet) => Promise<unknown>) {
    await fleet.workflows.start('announce', { id: 'launch', input: null });
    await fleet.advanceBy(seconds(10));
    await event(fleet);
    await fleet.advanceBy(minutes(10));
    return (await fleet.workflows.describe('announce', 'launch'))?.status;
  }

  it.each([
    {
      name: 'a quiet day',
      event: (fleet: TestFleet) => fleet.settled(),
      isGuarded: true,
      posts: 1,
      status: 'completed',
    },
    { name: 'a deploy', event: (fleet: TestFleet) => fleet.restart(), isGuarded: true, posts: 1, status: 'failed' },
    { name: 'a crash', event: crashAll, isGuarded: true, posts: 1, status: 'failed' },
    { name: 'a crash without the guard', event: crashAll, isGuarded: false, posts: 2, status: 'completed' },
  ])('is made $posts times by a local step through $name', async ({ event, isGuarded, posts, status }) => {
    let count = 0;
    const fleet = await startFleet(({ sleep }) => {
      const post = () => (count++, sleep(minutes(3)));
      const { Announce } = loadRecipe('coming-from', 'announce.ts', { post }) as {
        Announce: new () => { run(flow: ExtendedFlow, text: string): Promise<void> };
      };
      return announcing((flow) =>
        isGuarded ? new Announce().run(flow, 'hello') : flow.step('post', post, ONE_ATTEMPT),
      );
    });

    expect(await announceThrough(fleet, event)).toBe(status);
    expect(count).toBe(posts);
  });

  it.each([
    { guard: 'attempt', posts: 2 },
    { guard: 'unique column', posts: 1 },
  ])('is made $posts times through a crash by a remote step that checks its $guard', async ({ guard, posts }) => {
    const requests = topic<string>('posts');
    const posted: string[] = [];
    const fleet = await startFleet(({ sleep }) => ({
      ...announcing((flow) => flow.step('post', { topic: requests, input: flow.id, result: z.null() }, ONE_ATTEMPT)),
      handlers: [
        defineHandler({
          name: 'post',
          source: requests,
          subscription: 'network',
          async handle(delivery) {
            const attempt = Math.max(delivery.attempt, remoteStep(delivery)!.attempt);
            if (guard === 'attempt' ? attempt > 1 : posted.includes(delivery.payload)) {
              return stepFailure(delivery, 'may have posted');
            }
            posted.push(delivery.payload);
            await sleep(minutes(3));
            return stepResult(delivery, null);
          },
        }),
      ],
    }));

    await announceThrough(fleet, crashAll);

    expect(posted).toHaveLength(posts);
  });
});

describe('a reminder that is replaced', () => {
  async function openCalendar() {
    const revisions = new Map<string, number>();
    const sent: string[] = [];
    const reminder = defineWorkflow({
      name: 'reminder',
      version: 1,
      input: z.object({ id: z.string(), revision: z.int(), remindAtMs: z.number() }),
      async run(flow, { id, revision, remindAtMs }) {
        await flow.sleep('wait', new Date(remindAtMs));
        await flow.step('send', () => {
          if (revisions.get(id) === revision) sent.push(`${id} at ${new Date(fleet.clock.now()).getUTCHours()}`);
        });
      },
    });
    const fleet: TestFleet = await startFleet(running(reminder));
    const midnightMs = fleet.clock.now();
    const save = (id: string, hour: number) => {
      const revision = (revisions.get(id) ?? 0) + 1;
      revisions.set(id, revision);
      const input = { id, revision, remindAtMs: midnightMs + hours(hour) };
      return fleet.workflows.start(reminder, { id: `${id}/${revision}`, input });
    };
    return { fleet, revisions, sent, save };
  }

  it.each(SHORT_EVENTS)('is sent once, at its latest time, through %s', async (_, event) => {
    const { fleet, revisions, sent, save } = await openCalendar();
    for (const id of ['earlier', 'kept', 'later', 'deleted']) await save(id, 2);
    await save('earlier', 1);
    await event(fleet);
    await save('later', 3);
    revisions.delete('deleted');
    await fleet.advanceBy(hours(4));

    expect(sent).toEqual(['earlier at 1', 'kept at 2', 'later at 3']);
  });

  it('is lost if its id is cancelled before the start', async () => {
    const { fleet, sent, save } = await openCalendar();
    await fleet.workflows.cancel('reminder', 'review/1');
    await save('review', 1);
    await fleet.advanceBy(hours(2));

    expect(sent).toEqual([]);
  });
});
