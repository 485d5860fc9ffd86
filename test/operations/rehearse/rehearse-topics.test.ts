// Rehearsals of releases that leave a topic whose backlog is empty, but whose messages keep coming.
import { defineHandler, seconds, success, table, topic } from 'pulsework';
import type { FleetRelease } from 'pulsework/testing';
import { defineWorkflow, signalOn, startOn } from 'pulsework/workflow';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { WorkflowRecords } from '../../../src/workflow/storage/workflow-records.js';
import { running } from '../../stories/support/story.js';
import { expectToFailUntilAccepted, passes, rehearsalOf, startFleet, verdictOf } from './verdicts.js';

const handler = (name: string, source: string | string[], settings: object = {}) =>
  defineHandler({
    name,
    subscription: name,
    source: [source].flat().map((each) => topic(each)),
    handle: () => success(),
    ...settings,
  });
const audit = handler('audit', 'audits');
const release = (...handlers: ReturnType<typeof handler>[]) => ({ handlers: [audit, ...handlers] });

async function withTraffic(before: FleetRelease, ...topics: string[]) {
  const fleet = await startFleet(before, 1);
  for (const name of topics) await fleet.publish(name, { id: 'a' }, { key: 'a' });
  await fleet.advanceBy(seconds(10));
  return fleet;
}

describe.each([
  ['a handler', {}],
  ['a broadcast', { type: 'broadcast' }],
])('%s', (_, settings) => {
  const reading = (source: string | string[]) => release(handler('index', source, settings));

  test('a consumer that moves to a topic without traffic fails', async () => {
    const fleet = await withTraffic(reading('pages'), 'pages');
    await expectToFailUntilAccepted(
      fleet,
      reading('articles'),
      /^error: "index" would move from \S+pages, which has recent messages, to \S+articles/,
    );
    expect(await verdictOf(fleet, reading(['pages', 'articles']))).toMatchObject(passes());
  });

  test('a consumer that is removed, or follows its producers, causes a warning', async () => {
    const fleet = await withTraffic(reading(['pages', 'articles']), 'pages', 'articles');
    for (const after of [release(), reading('articles'), release(handler('other', 'drafts', settings))]) {
      expect(await verdictOf(fleet, after)).toMatchObject(passes(/pages, although the topic has recent messages/));
    }
  });

  test('a consumer may move from a topic that has gone quiet', async () => {
    const fleet = await withTraffic(reading('pages'), 'pages');
    const since = new Date(fleet.clock.now());
    expect(await verdictOf(fleet, reading('articles'), { since })).toMatchObject({ ok: true });
  });
});

test('a move causes a warning while the workers are stopped', async () => {
  const fleet = await withTraffic(release(handler('index', 'pages')), 'pages');
  await fleet.scale(0);
  expect(await verdictOf(fleet, release(handler('index', 'articles')))).toMatchObject(
    passes(/would move from \S+pages/),
  );
});

describe('workflows', () => {
  const byId = { id: ({ payload }: { payload: unknown }) => (payload as { id: string }).id };
  const editing = (approvals = 'approvals') =>
    running(
      defineWorkflow({
        ...{ name: 'edit', version: 1, input: z.unknown() },
        triggers: [
          startOn('drafts', { ...byId, input: () => null }),
          signalOn(approvals, { signal: 'approved', ...byId }),
        ],
        run: (flow) => flow.signal('approved'),
      }),
    );

  test('a workflow whose trigger moves to a topic without traffic fails', async () => {
    await expectToFailUntilAccepted(
      await withTraffic(editing(), 'approvals'),
      editing('reviews'),
      /would move from \S+approvals/,
    );
  });

  test.each([
    ['a trigger', true],
    ['a client', false],
  ])('a workflow that %s started fails in another namespace', async (_, isTriggered) => {
    const fleet = await withTraffic(editing(), ...(isTriggered ? ['drafts'] : []));
    if (!isTriggered) await fleet.workflows.start('edit', { id: 'a', input: null });
    const staging = { ...editing(), namespace: 'public/staging' };
    await expectToFailUntilAccepted(
      fleet,
      staging,
      /^error: .*1 unfinished run .* from namespace public\/default, but .* public\/staging/,
    );
    await fleet.scale(0);
    // As `pulsework workflows claim` does.
    await fleet.operate(({ workflows }) => {
      const records = WorkflowRecords.of(workflows!.store, { clock: fleet.clock });
      return records.namespacesOf('edit').change(fleet.clock, () => [staging.namespace]);
    });
    await fleet.scale(1, staging);
    expect(await verdictOf(fleet, staging)).toMatchObject({ ok: true });
  });

  test('a workflow whose remote step goes to a topic without a subscription causes a warning', async () => {
    const asking = (name: string) => ({
      ...running(
        defineWorkflow({
          ...{ name: 'edit', version: 1, input: z.unknown() },
          run: (flow) =>
            flow
              .signal('go')
              .then(() =>
                flow
                  .step('check', { topic: name, input: {} }, { timeoutMs: 1_000, redelivery: { maxDeliveries: 1 } })
                  .catch(() => null),
              ),
        }),
      ),
      handlers: [handler('check', 'checks')],
    });
    const fleet = await startFleet(asking('checks'), 1);
    for (const id of ['a', 'b']) await fleet.workflows.start('edit', { id, input: null });
    await fleet.workflows.signal('edit', 'a', 'go');
    await fleet.advanceBy(seconds(10));
    expect(await verdictOf(fleet, asking('checks'))).toMatchObject(passes());
    expect(await verdictOf(fleet, asking('tests'))).toMatchObject(
      passes(/step "check" would go to \S+tests, which has no subscription/),
    );
  });
});

test.each([true, false])('a topic that loses its producer causes a warning (status: %s)', async (status) => {
  const forwarding = (name: string) => ({
    ...release(handler('render', 'pages', { publishes: [topic(name)], handle: () => success(topic(name).message(1)) })),
    status,
  });
  const fleet = await withTraffic(forwarding('html'), 'pages');
  expect(await verdictOf(fleet, forwarding('html'))).toMatchObject(passes());
  expect(await verdictOf(fleet, forwarding('markup'))).toMatchObject(
    passes(/html has recent messages from handler "render".*markup$/),
  );
  expect(await verdictOf(fleet, { ...release(), status })).toMatchObject(
    passes(/html has recent messages from handler "render"/),
  );
});

describe.each([true, false])('tables (status: %s)', (status) => {
  const withTable = () => ({ ...release(handler('index', 'authors')), tables: [table(topic('authors'))], status });
  const without = { ...release(handler('index', 'authors')), status };

  test('a table that is added causes a warning, and none once it runs', async () => {
    const fleet = await withTraffic(without, 'authors');
    expect(await verdictOf(fleet, withTable)).toMatchObject(passes(/table \S+authors is new/));
    await fleet.deploy(withTable);
    await fleet.advanceBy(seconds(10));
    expect(await verdictOf(fleet, withTable)).toMatchObject(passes());
  });

  test('a table that is removed causes a warning if the workers report it', async () => {
    const { findings } = await rehearsalOf(await withTraffic(withTable, 'authors'), without);
    expect(findings).toMatchObject(
      status ? [{ status: 'warning', message: expect.stringMatching(/authors is removed/) }] : [],
    );
  });
});
