// `workflow-backlog`: timers become due during a store outage, and the cancellations that precede them are at the end
// of a backlog that takes minutes to store. With `--case restart`, they become due while the workers are down.
import { minutes, seconds } from '../../../src/index.js';
import { testFleet } from '../../../src/testing.js';
import { defineWorkflow, memoryWorkflowStore } from '../../../src/workflow.js';
import { z } from 'zod';
import type { Campaign } from '../campaign.js';
import { restartBehindBacklog } from './restart-behind-backlog.js';
import { publishingClient } from '../../support/workflow/published-calls.js';

const DRAIN_MS = minutes(4);
const EVENTS_PER_TIMER = 100;

let summary = '';

export const workflowBacklogCampaign: Campaign = {
  name: 'workflow-backlog',
  says: 'queues events during a store outage or a restart; no timer may overtake an earlier cancellation',
  defaultRuns: 1,
  runLimitMs: minutes(30),
  choices: { case: ['outage', 'restart'], timers: ['1000', '100'], overdue: ['100000', '10000', '1000'] },
  async run(_seed, _minutes, choices) {
    if (choices['case'] !== 'restart') {
      const timers = Number(choices['timers']);
      summary = `${timers * EVENTS_PER_TIMER} queued events, ${timers} timers`;
      return checkTimersBehindBacklog(timers, EVENTS_PER_TIMER);
    }
    const result = await restartBehindBacklog({
      overdue: Number(choices['overdue']),
      imported: 6_000,
      backlogMs: DRAIN_MS,
    });
    summary = [
      `${choices['overdue']} overdue runs`,
      `new runs waited up to ${result.longestNewWaitMs} ms`,
      `${result.leasesDuringBacklog} leases during the backlog`,
      `the last overdue run shipped ${result.lastShippedAfterMs} ms after it`,
    ].join(', ');
    return result.violations;
  },
  summary: () => summary,
};

/** Every tenth customer does not cancel, and must be charged. */
export async function checkTimersBehindBacklog(customers: number, eventsEach: number): Promise<readonly string[]> {
  const charged = new Set<string>();
  const trial = defineWorkflow({
    name: 'trial',
    version: 1,
    input: z.null(),
    async run(flow) {
      await flow.sleep('trial', minutes(1));
      await flow.step('charge', () => void charged.add(flow.id));
    },
  });
  const store = memoryWorkflowStore();
  const append = store.append.bind(store);
  let freeMs = 0;
  let storedCount = 0;
  store.append = async (key, event, options) => {
    if (event.name === 'viewed') {
      freeMs = Math.max(freeMs, fleet.clock.now()) + DRAIN_MS / (customers * eventsEach);
      await new Promise<void>((resolve) => fleet.clock.setTimer(freeMs - fleet.clock.now(), resolve));
      storedCount += 1;
    }
    return append(key, event, options);
  };
  const fleet = await testFleet(
    { workflows: { store, definitions: [trial] }, status: false },
    { workflowStore: store },
  );
  try {
    const api = await fleet.connectClient([trial]);
    const ids = Array.from({ length: customers }, (_, index) => `customer-${index + 1}`);
    const stays = (id: string): boolean => id.endsWith('0');
    for (const id of ids) await api.start(trial, { id, input: null });
    await fleet.advanceBy(seconds(10));
    const reconnect = fleet.isolateDatabase();
    const publisher = publishingClient(fleet.broker);
    for (let round = 0; round < eventsEach; round++) {
      for (const id of ids) await publisher.signal('trial', id, 'viewed', null, { requireRunning: false });
    }
    for (const id of ids) if (!stays(id)) await publisher.cancel('trial', id);
    await fleet.advanceBy(minutes(1));
    reconnect();
    await fleet.advanceBy(DRAIN_MS + minutes(2));

    const violations = storedCount === customers * eventsEach ? [] : [`${storedCount} signals were stored`];
    for (const id of ids) {
      const status = (await api.describe(trial, id))?.status;
      if (charged.has(id) !== stays(id) || status !== (stays(id) ? 'completed' : 'cancelled')) {
        violations.push(`${id} is ${status} and was ${charged.has(id) ? '' : 'not '}charged`);
      }
    }
    return violations;
  } finally {
    await fleet.close();
  }
}
