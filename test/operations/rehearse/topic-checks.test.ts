// The checks of topics, each in a cluster that a case describes. Each case lists all findings of its check.
import { formatMessageId, table, topic } from 'pulsework';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { describe, expect, test, vi } from 'vitest';
import { z } from 'zod';
import { BROADCASTS, type LiveSubscription } from '../../../src/tools/operations/rehearse/base/live-subscriptions.js';
import { readRecentMessages } from '../../../src/tools/operations/rehearse/base/message-sample.js';
import { handlerFindings } from '../../../src/tools/operations/rehearse/topics/handler-findings.js';
import { lostConsumerFinding } from '../../../src/tools/operations/rehearse/topics/lost-consumers.js';
import {
  lostProducerFindings,
  mayHavePublished,
  unansweredStepFindings,
} from '../../../src/tools/operations/rehearse/topics/lost-producers.js';
import { checkMessages } from '../../../src/tools/operations/rehearse/topics/message-findings.js';
import { namespaceFindings } from '../../../src/tools/operations/rehearse/topics/namespace-findings.js';
import { retryLimitFindings } from '../../../src/tools/operations/rehearse/topics/retry-limits.js';
import {
  checkTablePolicies,
  tableChangeFindings,
} from '../../../src/tools/operations/rehearse/topics/table-changes.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../../src/workflow/events/event-message.js';
import { ids, running } from '../../stories/support/story.js';
import { full, handler, observe, subscribed, type Cluster } from './observed-cluster.js';
import { expectTexts } from './verdicts.js';
import { versionUsage } from './version-usage.js';

const releaseOf = (...handlers: ReturnType<typeof handler>[]) => ({ handlers });
const site = (name = 'site') =>
  defineWorkflow({
    name,
    version: 1,
    input: z.any(),
    triggers: [startOn('pages', { id: () => 'a' })],
    run: async () => undefined,
  });
const STOPPED = { ownWorkers: new Set<string>() };

describe('a topic that loses its producer', () => {
  const to = (...names: string[]) => ({ publishes: names.map((name) => topic(name)) });
  const rendering = { all: [subscribed('pages', 'render', 'render')] };
  const html = { html: ['page-1/render/0'] };
  const lost = /html has recent messages from handler "render", which would no longer publish there$/;

  test.each<[string, Cluster, RegExp[]]>([
    [
      'is named without a replacement if the handler keeps only a topic that it already uses',
      {
        release: releaseOf(handler('render', 'pages', to('text'))),
        outputs: { render: ['html', 'text'] },
        messages: { html: ['other'] },
      },
      [lost],
    ],
    ['is found by the ids of its messages if the handler is removed', { messages: html }, [lost]],
    [
      'is not found by the message of a workflow whose id is the name of the handler',
      { messages: { html: ['workflow/site/render/0'] } },
      [],
    ],
    [
      'is not confused with the topic of another handler',
      {
        release: releaseOf(handler('render', 'pages', to('text'))),
        outputs: { render: ['text'], other: ['html'] },
        messages: html,
      },
      [],
    ],
    [
      'is not lost if the handler is renamed, whatever shares its topic or its subscription name',
      {
        release: releaseOf(
          handler('index', 'pages', to('words')),
          handler('preview', 'drafts', { subscription: 'render', ...to('previews') }),
          handler('draw', 'pages', { subscription: 'render', ...to('html') }),
        ),
        outputs: { render: ['html'] },
        messages: html,
      },
      [],
    ],
    [
      'is not blamed on a consumer without a name, or on a handler of the engine',
      {
        live: { all: [subscribed('pages', 'render', undefined, 'pulsework-relay')] },
        outputs: { 'pulsework-relay': ['html'] },
        messages: html,
      },
      [],
    ],
    [
      'is named once for a removed workflow whose event topic has a second subscription',
      {
        release: running(site('other')),
        live: { all: [EVENT_SUBSCRIPTION, 'audit'].map((name) => subscribed(eventTopicName('site'), name, undefined)) },
        messages: { html: ['workflow/site/a/0'] },
      },
      [/html has recent messages from workflow "site"/],
    ],
  ])('%s', async (_, cluster, findings) => {
    const context = await observe({ live: rendering, ...cluster });

    expectTexts(await lostProducerFindings(context.declaredWorkflows, context), findings);
  });

  test('is sought without reading a message if the workers report their outputs', async () => {
    const release = releaseOf(handler('render', 'pages', to('html')));
    const context = await observe({ release, live: rendering, outputs: { render: ['html'] }, messages: html });
    const reader = vi.spyOn(context.inspection.transport, 'reader');

    expect(await lostProducerFindings([], context)).toEqual([]);
    expect(reader).not.toHaveBeenCalled();
  });

  test('is sought without creating a topic that was deleted meanwhile', async () => {
    const context = await observe({ live: { ...rendering, topics: [full('deleted')] } });

    expect([await lostProducerFindings([], context), context.broker.topics()]).toEqual([[], []]);
  });
});

test.each<[string, Cluster, boolean]>([
  ['its worker reports an output', { outputs: { render: ['html'] } }, true],
  ['the topics are not known', { live: { hasStatistics: false } }, true],
  ['there are too many topics to read', { live: { topics: ids('topic', 201).map(full) } }, true],
  ['none of 200 topics has a message from it', { live: { topics: ids('topic', 200).map(full) } }, false],
])('a handler counts as a producer unless a search rules that out: %s', async (_, cluster, expected) => {
  expect(await mayHavePublished('render', await observe({ outputs: { render: [] }, ...cluster }))).toBe(expected);
});

test.each<[string, Cluster['live'], RegExp[]]>([
  [
    'has no subscription',
    { all: [subscribed('other', 'check')] },
    [/would go to \S+checks, which has no subscription/],
  ],
  ['has a subscription of another application', { all: [subscribed('checks', 'check')] }, []],
  ['cannot be seen without statistics', { hasStatistics: false }, []],
  ['may be among the topics that were not read', { unreadTopicCount: 1 }, []],
])('a remote step is reported only if it certainly has no consumer: its topic %s', async (_, live, findings) => {
  expectTexts(unansweredStepFindings({ checks: 'the request' }, await observe({ live })), findings);
});

describe('a busy topic that loses its consumer', () => {
  const moved = releaseOf(handler('index', 'articles'));
  const consumed = subscribed('pages', 'index', 'index');
  const idle = subscribed('pages', 'index');
  const broadcast = subscribed('pages', BROADCASTS, 'cache');
  const move = {
    status: 'error',
    message: expect.stringContaining('would move from') as unknown,
    acceptName: `index@${full('pages')}`,
  };
  const findingOf = async (lost: LiveSubscription, release: Cluster['release'], ...others: LiveSubscription[]) =>
    lostConsumerFinding(
      lost,
      await observe({ release, messages: { pages: ['a'], 'pages-RETRY': ['a'] }, live: { all: [lost, ...others] } }),
    );

  test('comes with the command that unsubscribes', async () => {
    expect(await findingOf(consumed, {})).toMatchObject({
      message: expect.stringMatching(/^no handler would consume subscription "index" on /),
      fix: expect.stringContaining(`pulsar-admin topics unsubscribe -s index ${full('pages')}`),
    });
  });

  test('needs no such command for a broadcast, which does not move to a topic that it already reads', async () => {
    const release = releaseOf(handler('cache', 'articles', { type: 'broadcast' }));

    expect(await findingOf(broadcast, release, subscribed('articles', BROADCASTS, 'cache'))).toMatchObject({
      message: expect.stringMatching(/^no handler would consume broadcast "cache" on /),
      fix: 'if the new messages still need handling, keep the handler',
    });
  });

  test.each([
    ['another subscription', subscribed('articles', 'audit', 'audit')],
    ['its provisioned subscription', subscribed('articles', 'index')],
  ])('is an error if the handler moves to a quiet topic with %s', async (_, other) => {
    expect(await findingOf(consumed, moved, other)).toMatchObject(move);
  });

  test('is an error if a handler moves whose name ends with its old topic', async () => {
    const release = releaseOf(handler('index:pages', 'articles', { subscription: 'index' }));

    expect(await findingOf(subscribed('pages', 'index', 'index:pages'), release)).toMatchObject(move);
  });

  test('is a warning without an `acceptName` if the moving subscription is idle', async () => {
    const finding = await findingOf(idle, moved);

    expect([finding?.status, finding?.acceptName]).toEqual(['warning', undefined]);
  });

  test.each<[string, Parameters<typeof findingOf>]>([
    ['a retry topic', [subscribed('pages-RETRY', 'index', 'index'), moved]],
    ['an idle subscription that no handler names', [idle, releaseOf(handler('search', 'articles'))]],
    [
      'an idle subscription whose handler has already read its other topic',
      [idle, moved, subscribed('articles', 'index')],
    ],
  ])('is not named for %s', async (_, situation) => {
    expect(await findingOf(...situation)).toBeUndefined();
  });

  test.each<[string, Cluster['release'], LiveSubscription]>([
    ['another application consumes it', moved, consumed],
    ['the handler only gains a topic', releaseOf(handler('index', ['articles', 'pages'])), idle],
    ['it has dead letters', moved, subscribed('pages-DLQ', 'index')],
    [
      "it has another application's workflow events",
      running(site()),
      subscribed(eventTopicName('other'), EVENT_SUBSCRIPTION),
    ],
  ])('is no move while the workers are stopped, if %s', async (_, release, subscription) => {
    const context = await observe({
      release,
      messages: { [subscription.topic]: ['a'] },
      live: { ...STOPPED, all: [subscription] },
    });

    expectTexts(await handlerFindings(context, vi.fn()), [/found no running worker/]);
  });
});

test('renaming a handler that declares outputs causes a warning, even before its first message', async () => {
  const release = releaseOf(handler('draw', 'pages', { subscription: 'render', publishes: [topic('html')] }));
  const context = await observe({
    release,
    outputs: { render: [] },
    live: { all: [subscribed('pages', 'render', 'render')] },
  });
  const sourcesByPlan = new Map(context.inspection.start.plans.map((plan) => [plan, [full('pages')]]));

  expectTexts(await handlerFindings({ ...context, live: { ...context.live, sourcesByPlan } }, vi.fn()), [
    /^warning: renaming "render" to "draw"/,
  ]);
});

test.each([
  { isLowerBound: false, amount: '5 old messages' },
  { isLowerBound: true, amount: 'at least 5 old messages' },
])('a new subscription is said to process $amount', async ({ isLowerBound, amount }) => {
  const context = await observe({ release: releaseOf(handler('draw', 'pages')) });
  const live = { ...context.live, sourcesByPlan: new Map([[context.inspection.planOf('draw'), [full('pages')]]]) };

  const findings = await handlerFindings({ ...context, live }, async () => ({ count: 5, isLowerBound }));

  expectTexts(findings, [new RegExp(`"draw" is new and would process ${amount} of`)]);
});

describe('a table', () => {
  const release = () => ({ tables: [table(topic('authors'))] });
  const messages = { authors: ['a'] };
  const compactedTopics = new Set([full('authors')]);
  const lacksKeys = /is new, and lacks every key/;

  test.each<[string, Cluster, RegExp[]]>([
    ['is new if its topic is missing, even without statistics', { live: { hasStatistics: false } }, [/would be empty/]],
    ['may be old without statistics', { messages, live: { hasStatistics: false } }, []],
    ['may be old if the subscriptions of its topic were not read', { messages, live: { topics: [] } }, []],
    [
      'is new if the workers do not report it, although its topic is compacted',
      { messages, outputs: {}, live: { compactedTopics } },
      [lacksKeys],
    ],
    [
      'is new if its topic is not compacted, even while the workers are stopped',
      { messages, live: STOPPED },
      [lacksKeys],
    ],
  ])('%s', async (_, cluster, findings) => {
    expectTexts(await tableChangeFindings(await observe({ release: release(), ...cluster })), findings);
  });

  test.each([
    ['there is no admin API', {}, /only the admin API shows/],
    [
      'the admin API fails',
      { adminUrl: 'http://admin.invalid', topicExists: () => Promise.reject(new Error('down')) },
      /cannot read .*: down$/,
    ],
  ])('has unchecked policies if %s', async (_, inspector, reason) => {
    const { inspection } = await observe({ release: release(), messages });

    expect(await checkTablePolicies(Object.assign(inspection, { transport: { client: { inspector } } }))).toEqual({
      findings: [],
      notChecked: [expect.stringMatching(reason)],
    });
  });
});

describe('the namespace of unfinished runs', () => {
  interface Situation {
    readonly runs?: number;
    readonly triggerTopics?: string[];
    /** Undefined without an admin API. */
    readonly admin?: { readonly listed: unknown; readonly workersIn: string };
  }
  const from = (namespace: string) =>
    new RegExp(`^error: the store has 1 unfinished run .* from namespace ${namespace}, `);

  test.each<[string, Situation, RegExp[]]>([
    ['is that of their trigger topic', { triggerTopics: ['persistent://shop/old/pages'] }, [from('shop/old')]],
    [
      'does not matter for a version with only a schedule',
      { runs: 0, triggerTopics: ['persistent://shop/old/pages'] },
      [],
    ],
    ['is not that of a trigger which the release has dropped', { triggerTopics: ['persistent://shop/old/drafts'] }, []],
    [
      'is another one of the tenant that has workers',
      { admin: { listed: ['shop/idle', 'shop/old'], workersIn: 'shop/old' } },
      [from('shop/old')],
    ],
    [
      'may be the default one if the tenant cannot be listed',
      { admin: { listed: undefined, workersIn: 'public/default' } },
      [from('public/default')],
    ],
    [
      'is not foreign if workers have just started in its own',
      { admin: { listed: ['shop/new'], workersIn: 'shop/new' } },
      [],
    ],
    ['is not known without the admin API', {}, []],
  ])('%s', async (_, { runs = 1, triggerTopics = [], admin }, findings) => {
    const context = await observe({ release: { ...running(site()), namespace: 'shop/new' } });
    const inspector = admin && {
      adminUrl: 'http://admin.invalid',
      segmentsOf: async () => undefined,
      async adminRequest(path: string) {
        if (path === 'namespaces/shop') return admin.listed;
        return { subscriptions: { [EVENT_SUBSCRIPTION]: { consumers: path.includes(admin.workersIn) ? [{}] : [] } } };
      },
    };
    Object.assign(context.inspection, { transport: { client: { inspector: inspector ?? {} } } });

    expectTexts(await namespaceFindings([versionUsage({ name: 'site', runs, triggerTopics })], context), findings);
  });
});

test.each([
  ['index', [/"index" would give up after 2 attempts, but 1 recent message .* up to 4$/]],
  ['audit', []],
])('an attempt limit is compared only with the retries of its subscription: %s', async (subscription, findings) => {
  const { broker, inspection } = await observe({
    release: releaseOf(handler('index', 'pages', { redelivery: { maxDeliveries: 2 } })),
  });
  await broker.publish('retries', {
    payload: null,
    properties: { REAL_SUBSCRIPTION: subscription, 'pulsework-attempt': '3' },
  });

  expectTexts(await retryLimitFindings(inspection.planOf('index'), full('retries'), 0, inspection), findings);
});

test('a sample of recent messages ends at its size', async () => {
  const { inspection } = await observe({ messages: { pages: ids('page', 5) } });
  const read: unknown[] = [];

  for await (const message of readRecentMessages(full('pages'), 0, 3, inspection)) read.push(message);

  expect(read).toHaveLength(3);
});

describe('the messages of a handler', () => {
  async function indexing(sources: string[], retries: string[]) {
    const source = topic('pages', { payload: z.number() });
    const context = await observe({ release: releaseOf(handler('index', 'pages', { source })) });
    const plan = context.inspection.planOf('index');
    const live = {
      ...context.live,
      sourcesByPlan: new Map([[plan, sources.map(full)]]),
      retryTopicsByPlan: new Map([[plan, retries.map(full)]]),
    };
    const deps = { ...context, live, intakeChecks: new Map(), receiversByWorkflow: new Map(), stored: undefined };
    return { ...context, plan, check: (sample = 10) => checkMessages({ ...deps, sample, sinceMs: 0 }) };
  }

  test('fail the rehearsal if one waits and is rejected, although it has an earlier dead letter', async () => {
    const { broker, plan, check } = await indexing(['pages'], []);
    const id = await broker.publish('pages', { payload: Buffer.from('"one"'), properties: {} });
    await broker.publish(plan.deadLetterTopic(full('pages')), {
      payload: null,
      properties: { ORIGIN_MESSAGE_ID: formatMessageId(id) },
    });

    expectTexts((await check()).findings, [/^error: "index" would dead-letter 1 of 1 waiting message/]);
  });

  test.each([
    { total: 100, share: '1%' },
    { total: 101, share: 'under 1%' },
  ])('have a rejected share of $share if one of $total is invalid', async ({ total, share }) => {
    const { broker, check } = await indexing(['pages'], []);
    for (let n = 0; n < total; n++) {
      await broker.publish('pages', { payload: Buffer.from(n === 0 ? '"one"' : '1'), properties: {} });
    }

    expect((await check(200)).findings).toMatchObject([
      { message: expect.stringContaining(`1 of ${total} waiting messages (${share})`) },
    ]);
  });

  test('leave only the attempt limit unchecked if the recent retries cannot be read', async () => {
    const { broker, inspection, check } = await indexing([], ['retries']);
    await broker.publish('retries', { payload: Buffer.from('1'), properties: { REAL_TOPIC: full('pages') } });
    const open = inspection.transport.reader!.bind(inspection.transport);
    vi.spyOn(inspection.transport, 'reader').mockImplementationOnce(open).mockRejectedValue(new Error('no rights'));

    expect(await check()).toMatchObject({
      findings: [],
      notChecked: ['the attempt limit of "index", because no rights'],
    });
  });
});
