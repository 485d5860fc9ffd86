// The workflows of the guides, for the `recovery` campaign.
import { z } from 'zod';
import { days } from '../../../src/index.js';
import type { ExtendedFlow, WorkflowsOptions } from '../../../src/workflow.js';
import { INPUT_TOPIC, MAIN, type Caller, type Host, type SetUp } from './set-up.js';

const ROUND_TRIPS_PER_STEP = 20;
const CONTRACT = { name: MAIN, version: 1, input: z.unknown() };

function workflowsOf(define: (host: Host) => WorkflowsOptions['definitions']): SetUp {
  return {
    kind: 'workflow',
    config: (host) => ({
      workflows: { store: host.build.postgresWorkflowStore(host.storeOptions()), definitions: define(host) },
    }),
  };
}

function steps({ callService, countRun, scale }: Host, names = ['reserve', 'charge', 'ship']) {
  return async (flow: Pick<ExtendedFlow, 'id' | 'step'>): Promise<void> => {
    const { id } = flow;
    for (const name of names) {
      await flow.step(name, () => {
        countRun(`${id} ${name}`);
        return callService(ROUND_TRIPS_PER_STEP * scale);
      });
    }
  };
}

function start(caller: Caller, id: string): Promise<void> {
  return caller.call((workflows) => workflows.start(MAIN, { id, input: id }));
}

export const WORKFLOW_SET_UPS: Readonly<Record<string, SetUp>> = {
  'flow-result': {
    ...workflowsOf((host) => [host.build.defineWorkflow({ ...CONTRACT, run: steps(host) })]),
    async send(caller, id) {
      await start(caller, id);
      await caller.call((workflows) => workflows.handle(MAIN, id).result());
    },
  },
  'flow-trigger': workflowsOf((host) => {
    const { defineWorkflow, startOn, topic } = host.build;
    const triggers = [startOn(topic(INPUT_TOPIC), { id: ({ payload }) => String(payload) })];
    return [defineWorkflow({ ...CONTRACT, triggers, run: steps(host) })];
  }),
  'flow-signals': {
    ...workflowsOf((host) => [
      host.build.defineWorkflow({
        ...CONTRACT,
        async run(flow) {
          await steps(host, ['reserve'])(flow);
          await flow.signal('approved', { timeoutMs: days(1) });
          await steps(host, ['charge', 'ship'])(flow);
        },
      }),
    ]),
    async send(caller, id) {
      await start(caller, id);
      await caller.sleep(2 * ROUND_TRIPS_PER_STEP * caller.scale);
      await caller.call((workflows) => workflows.signal(MAIN, id, 'approved', true, { requireRunning: false }));
    },
  },
  'flow-children': {
    ...workflowsOf((host) => {
      const { defineWorkflow } = host.build;
      const parcel = defineWorkflow({ ...CONTRACT, name: 'parcel', run: steps(host, ['pack', 'ship']) });
      const order = defineWorkflow({
        ...CONTRACT,
        run: async (flow) => {
          await flow.all([flow.child(parcel, 1), flow.child(parcel, 2)]);
        },
      });
      return [order, parcel];
    }),
    send: start,
  },
  'flow-limits': {
    ...workflowsOf((host) => [
      host.build.defineWorkflow({ ...CONTRACT, limits: { concurrency: 100 }, run: steps(host) }),
    ]),
    send: start,
  },
  'flow-effects': {
    ...workflowsOf((host) => {
      const effects = host.build.postgresEffects(host.storeOptions());
      const order = host.build.defineWorkflow({
        ...CONTRACT,
        async run(flow) {
          const { id } = flow;
          await flow.step(
            'record',
            async ({ tx }) => {
              host.countRun(id);
              await tx.query('INSERT INTO orders VALUES ($1)', [id]);
            },
            { effects },
          );
          await steps(host, ['charge', 'ship'])(flow);
        },
      });
      return [order];
    }),
    send: start,
  },
};
