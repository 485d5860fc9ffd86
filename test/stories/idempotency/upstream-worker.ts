// A worker that publishes one debit for each order, in the way that its argument names. It can kill itself after the broker
// has stored a debit, and before it has recorded that.
import pg from 'pg';
import { days, defineHandler, effects, seconds, success, topic, type Plugin } from 'pulsework';
import { startApplication, type PulseworkConfig } from 'pulsework/operations';
import { postgresEffects, postgresOutbox, postgresWorkflowStore } from 'pulsework/postgres';
import { wire } from 'pulsework/wire';
import { defineWorkflow, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

export interface UpstreamSettings {
  readonly way: keyof typeof configByWay;
  readonly serviceUrl: string;
  readonly databaseUrl: string;
  readonly schema: string;
  readonly prefix: string;
  /** The number of the publish after which the process dies. */
  readonly diesAfter: number | undefined;
}

const settings = JSON.parse(process.argv[2] ?? '') as UpstreamSettings;
const database = { pool: new pg.Pool({ connectionString: settings.databaseUrl }), schema: settings.schema };
const orders = topic<string>('orders');
const debits = topic<{ readonly order: string }>('debits');
const PRICING = { name: 'price', source: orders, subscription: 'pricing' };

function workflowThat(run: (flow: ExtendedFlow, order: string) => Promise<unknown>): PulseworkConfig {
  const triggers = [startOn(orders, { id: ({ payload }) => payload })];
  const definitions = [defineWorkflow({ name: 'price', version: 1, input: z.string(), triggers, run })];
  return {
    workflows: { store: postgresWorkflowStore(database), definitions, leaseMs: seconds(2), scanIntervalMs: 200 },
  };
}

const configByWay = {
  'a returned message': (): PulseworkConfig => ({
    handlers: [defineHandler({ ...PRICING, handle: ({ payload }) => success(debits.message({ order: payload })) })],
  }),
  'a publisher': (): PulseworkConfig => ({
    handlers: [
      defineHandler({
        ...PRICING,
        async handle({ payload }) {
          await (await starting).runtime.publisher(debits).publish({ order: payload });
          return success();
        },
      }),
    ],
  }),
  'the outbox': (): PulseworkConfig => {
    const outbox = postgresOutbox(database);
    const store = postgresEffects(database);
    const inbox = effects(orders, { key: ({ payload }) => payload, scope: 'pricing', store, ttlMs: days(1) });
    const handler = defineHandler({
      ...PRICING,
      effects: inbox,
      async handle(delivery) {
        await outbox.add(inbox.transaction(delivery), debits.message({ order: delivery.payload }));
        return success();
      },
    });
    return { handlers: [handler], outbox };
  },
  'flow.publish': () => workflowThat((flow, order) => flow.publish(debits, { order })),
  'a step': () => workflowThat((flow, order) => flow.step('price', () => success(debits.message({ order })))),
};

let publishedCount = 0;
const crash: Plugin = {
  name: 'crash',
  async aroundPublish(request, next) {
    await next(request);
    if (request.topic.endsWith('debits')) publishedCount += 1;
    if (publishedCount === settings.diesAfter) process.kill(process.pid, 'SIGKILL');
  },
};

const topics = (name: string): string => `${settings.prefix}-${name}`;
const config: PulseworkConfig = { ...configByWay[settings.way](), topics, plugins: [crash] };
const starting = startApplication(config, wire({ serviceUrl: settings.serviceUrl }));
await starting;
