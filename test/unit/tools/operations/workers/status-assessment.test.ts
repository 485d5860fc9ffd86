// How `pulsework status` combines the reports of workers with what it reads from the broker and the store.
import { mkdtempSync, rmSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { describe, expect, it, onTestFinished } from 'vitest';
import { z } from 'zod';
import { embedded } from '../../../../../src/embedded.js';
import { defineHandler, minutes, seconds, success } from '../../../../../src/index.js';
import { planApplication } from '../../../../../src/tools/operations/application-plan.js';
import { handlerLabelOf, workflowOf } from '../../../../../src/tools/operations/handler-labels.js';
import { readOnce } from '../../../../../src/tools/operations/monitor/cached-read.js';
import { computeHandlerStatus } from '../../../../../src/tools/operations/monitor/handler-status.js';
import { takeRemoteReadings } from '../../../../../src/tools/operations/monitor/remote-readings.js';
import type { HandlerStatus, SubscriptionFigures } from '../../../../../src/tools/operations/monitor/types.js';
import { computeStatusWithWaits } from '../../../../../src/tools/operations/monitor/waiting.js';
import {
  buildLongWaitItems,
  buildWorkflowStallItems,
} from '../../../../../src/tools/operations/monitor/workflow-items.js';
import { assessStatus } from '../../../../../src/tools/operations/workers/status-assessment.js';
import type { HandlerRow } from '../../../../../src/tools/operations/workers/status-summary.js';
import { listProblemGroups } from '../../../../../src/tools/operations/workflows/problem-groups.js';
import { planStart } from '../../../../../src/handlers/plan/start-checks.js';
import { handlerIdentityOf } from '../../../../../src/handlers/status/handler-identity.js';
import { sqliteWorkflowStore } from '../../../../../src/sqlite.js';
import { FakeClock } from '../../../../../src/testing.js';
import { defineWorkflow, memoryWorkflowStore, startOn } from '../../../../../src/workflow.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import {
  NO_FAILURE_LISTS,
  NO_OUTCOMES,
  handlerReport,
  statusInputs,
  workerFigures,
  workflowStall,
  workflowWait,
} from '../../../../support/fixtures/status-figures.js';
import { storedRecord } from '../../../../support/workflow/stored-workflows.js';

const charge = defineHandler({ name: 'charge', source: 'orders', subscription: 'billing', handle: () => success() });
const settle = defineWorkflow({
  name: 'settle',
  version: 1,
  input: z.any(),
  triggers: [startOn('priced', { id: () => 'a' })],
  run: async () => undefined,
});
const plansOfWorkflow = () =>
  planApplication({ workflows: { store: memoryWorkflowStore(), definitions: [settle] } }).plans;

describe('the status of a handler', () => {
  function assess(status: HandlerStatus, figures: Partial<SubscriptionFigures> | undefined) {
    const { plans } = planApplication({ handlers: [charge] });
    const row = {
      ...handlerIdentityOf(plans[0]!),
      ...NO_FAILURE_LISTS,
      status,
      pause: undefined,
      figures: workerFigures(),
    };
    const subscriptions = new Map(
      figures && [['charge', { atMs: 0, backlog: undefined, retryBacklog: undefined, ...figures }]],
    );
    const readings = { subscriptions, brokerError: undefined, deadLetters: {}, workflows: {} };
    const { handlers, problems } = assessStatus<HandlerRow>([row], {
      ...readings,
      plans,
      workers: [],
      outbox: undefined,
    });
    return [handlers[0]?.status.label, ...problems.map(({ title }) => title)];
  }
  const running: HandlerStatus = { level: 'ok', label: 'Running', scope: 'workers' };
  const draining: HandlerStatus = { level: 'warning', label: 'Draining', cause: 'why', scope: 'workers' };

  it.each([
    ['is a problem that only the broker shows', running, { isBlocked: true }, 'Unacked limit', /unacked limit/i],
    ['is a problem that only the workers show', draining, undefined, 'Draining', /draining/i],
    ["is the workers' problem, with that of the broker below", draining, { isBlocked: true }, 'Draining', /unacked/i],
  ])('%s', (_, reported, subscription, label, problem) => {
    expect(assess(reported, subscription)).toEqual([label, expect.stringMatching(problem)]);
  });

  it('stays a more serious problem although messages have waited for long', () => {
    const worker = workerFigures({ oldestWaitMs: minutes(5), dependenciesDown: ['db'] });

    expect(computeStatusWithWaits(statusInputs({ worker })).label).toBe('Dependency down');
  });

  it.each([
    ['declined', '1 of 1 run failed in the last minute. Most common error: declined'],
    ['', '1 of 1 run failed in the last minute.'],
  ])('names the latest error "%s" unless its text has expired', (reason, cause) => {
    const lastMinute = { ...NO_OUTCOMES, failed: 1 };
    const message = { topic: 'orders', messageId: '1:1', key: undefined };
    const sources = [
      handlerReport({ lastMinute, recentFailures: [{ ...message, atMs: 0, attempt: 1, outcome: 'failed', reason }] }),
    ];

    expect(computeHandlerStatus(statusInputs({ worker: workerFigures({}, { lastMinute }), sources })).cause).toBe(
      cause,
    );
  });
});

it('the handlers of a workflow are labelled by their role', () => {
  expect(plansOfWorkflow().map((plan) => [workflowOf(plan), handlerLabelOf(plan)])).toEqual(
    expect.arrayContaining([
      [{ name: 'settle', role: 'events' }, 'pulsework-workflow-settle'],
      [{ name: 'settle', role: 'trigger' }, 'settle, from priced'],
    ]),
  );
});

it('a field named "trigger" that the application adds to a handler does not change its label', () => {
  const handler = defineHandler({ name: 'nightly', source: 'jobs', subscription: 'main', handle: () => success() });
  const described = { ...handler, trigger: 'cron' };

  const { plans } = planStart({ transport: embedded(), handlers: [described] });

  expect(plans.map(workflowOf)).toEqual([undefined]);
  expect(plans.map(handlerLabelOf)).toEqual(['nightly']);
});

it('the label of a trigger names a subscription of its own', () => {
  const trigger = plansOfWorkflow().find((plan) => workflowOf(plan)?.role === 'trigger')!;

  expect(handlerLabelOf({ ...trigger, spec: { ...trigger.spec, subscription: 'eu' } })).toBe(
    'settle, from priced (eu)',
  );
});

describe('the problems of workflows', () => {
  it.each([
    ['failing', 'error', true],
    ['hanging', 'error', undefined],
    ['paused', 'warning', undefined],
  ] as const)('have the right level and link for %s workflows', (problem, level, isFailing) => {
    const stall = workflowStall({ name: 'pay', problem, idHashes: ['a'] });

    const [item] = buildWorkflowStallItems([stall], [], String);

    expect([item?.level, item?.target]).toEqual([
      level,
      { view: 'workflows', workflow: 'pay', status: 'running', isFailing },
    ]);
  });

  it('do not include a long wait for a limit', () => {
    expect(buildLongWaitItems(workflowWait('pay', 'limit', 1, minutes(5)))).toEqual([]);
  });

  it('are counted with one search for each status, and show a redacted error if there is one', async () => {
    let searches = 0;
    const records = [
      storedRecord('pay', 1, { status: 'failed', endedMs: 1, error: { name: 'Error', message: 'card 4111 declined' } }),
      storedRecord('ship', 2, { status: 'failed', endedMs: 2 }),
    ];

    const groups = await listProblemGroups({
      workflowNames: ['pay', 'ship'],
      countUnfinished: async () => [],
      redactRuleFor: () => [/\d{4}/],
      search: async ({ status }) => (searches++, { records: status === 'failed' ? records : [], hasMore: false }),
    });

    expect([searches, ...groups.map(({ reason }) => reason)]).toEqual([3, 'card [redacted] declined', undefined]);
  });
});

describe('the remote readings', () => {
  function boundMember(target: object, name: PropertyKey): unknown {
    const member: unknown = Reflect.get(target, name);
    return typeof member === 'function' ? member.bind(target) : member;
  }

  function storeInMissingFolder() {
    const folder = mkdtempSync(join(tmpdir(), 'pulsework-status-'));
    onTestFinished(() => rmSync(folder, { recursive: true }));
    return sqliteWorkflowStore({ path: join(folder, 'missing', 'workflows.db') });
  }

  it.each([
    ['with', true, ['charge']],
    ['without', false, []],
  ])("count dead letters %s the broker's statistics", async (_, hasStatistics, handlersWithFigures) => {
    const inner = closedAfterTest(embedded());
    inner.broker.createSubscription('orders', 'billing');
    inner.broker.createSubscription('orders-billing-DLQ', 'billing');
    await inner.broker.publish('orders-billing-DLQ', { payload: Buffer.from('1'), properties: {} });
    const transport = hasStatistics
      ? inner
      : new Proxy(inner, { get: (_, name) => (name === 'broker' ? undefined : boundMember(inner, name)) });
    const config = { handlers: [charge] };

    const readings = await takeRemoteReadings(config, planApplication(config).plans, transport);

    expect(readings).toMatchObject({ brokerError: undefined, deadLetters: { value: [{ count: 1 }] } });
    expect([...readings.subscriptions.keys()]).toEqual(handlersWithFigures);
  });

  it.each([
    ["is in a worker's memory", memoryWorkflowStore],
    ['does not exist yet', storeInMissingFolder],
  ])('skip a workflow store that %s', async (_, createStore) => {
    const config = { workflows: { store: createStore(), definitions: [settle] } };

    const { workflows, workflowWaits } = await takeRemoteReadings(config, [], closedAfterTest(embedded()));

    expect([workflows, workflowWaits]).toEqual([{ value: [] }, undefined]);
  });

  it('give up on a read after ten seconds', async () => {
    const clock = new FakeClock();
    const reading = readOnce(clock, new Promise((resolve) => clock.setTimer(seconds(11), () => resolve('late'))));
    await clock.advanceBy(seconds(11));

    expect(await reading).toEqual({ error: 'no answer within 10 s' });
  });
});
