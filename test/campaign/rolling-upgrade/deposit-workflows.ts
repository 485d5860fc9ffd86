// Each order pays a deposit in a remote step, and is cancelled once the service has begun. Every process is both a
// worker and the service, so all pairs of versions meet.
import { z } from 'zod';
import type * as core from '../../../src/index.js';
import type { PostgresQuerier } from '../../../src/postgres.js';
import type * as workflow from '../../../src/workflow.js';

export interface DepositDependencies {
  readonly api: typeof core & typeof workflow;
  /** Resolves once this worker's workflows have started. */
  readonly workflows: Promise<workflow.Workflows>;
  readonly pool: PostgresQuerier;
  readonly table: string;
}

const TIMEOUT_MS = 5_000;

export function defineDeposits({ api, workflows, pool, table }: DepositDependencies) {
  const charges = api.topic('deposit-charges', { payload: z.number() });
  const refunds = api.topic('deposit-refunds', { payload: z.string() });

  const deposit = api.defineWorkflow({
    name: 'deposit',
    version: 1,
    input: z.number(),
    triggers: [api.startOn(api.topic('orders', { payload: z.number() }), { id: ({ payload }) => String(payload) })],
    async run(flow, order) {
      await flow.step(
        'charge',
        { topic: charges, input: order, result: z.string() },
        {
          timeoutMs: TIMEOUT_MS,
          redelivery: { maxDeliveries: 50, backoff: api.fixedBackoff(500) },
          compensate: { topic: refunds, input: (key) => key },
        },
      );
      await flow.signal('never');
    },
  });

  const service = { subscription: 'deposits', publishes: [api.workflowEvents('deposit')] };
  const charge = api.defineHandler({
    ...service,
    name: 'charge-deposit',
    source: charges,
    async handle(delivery) {
      const { idempotencyKey: key, workflow: run } = api.remoteStep(delivery)!;
      const { rowCount } = await pool.query(`INSERT INTO ${table} (id, key) VALUES ($1, $2) ON CONFLICT DO NOTHING`, [
        run.id,
        key,
      ]);
      await (await workflows).cancel(deposit, run.id);
      // Every second order loses its first reply, so only a further request can refund it.
      return rowCount === 1 && delivery.payload % 2 === 0 ? api.success() : api.stepResult(delivery, key);
    },
  });
  const refund = api.defineHandler({
    ...service,
    name: 'refund-deposit',
    source: refunds,
    async handle(delivery) {
      await pool.query(`UPDATE ${table} SET is_refunded = true WHERE key = $1`, [delivery.payload]);
      return api.stepResult(delivery);
    },
  });

  return { handlers: [charge, refund], definitions: [deposit] };
}
