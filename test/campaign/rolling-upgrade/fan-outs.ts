// Some orders start more children than fit one group, attached and detached, and then publish a message.
import type pg from 'pg';
import { z } from 'zod';
import type * as core from '../../../src/index.js';
import type * as workflow from '../../../src/workflow.js';

export const FAN_OUT_TOPIC = 'fan-outs';
/** A parent publishes its order here, after the starts of its children. */
export const STARTED_TOPIC = 'started-fan-outs';
/** Of each kind. */
const CHILDREN = 40;
const PLACES = Array.from({ length: 2 * CHILDREN }, (_, place) => place);

export const hasFanOut = (order: number): boolean => order % 4 === 0;

export function defineFanOuts(api: typeof core & typeof workflow, pool: pg.Pool, schema: string) {
  const started = api.topic(STARTED_TOPIC, { payload: z.number() });
  const item = api.defineWorkflow({
    name: 'item',
    version: 1,
    input: z.number(),
    async run(flow, place) {
      await flow.step('pick', async ({ idempotencyKey }) => {
        await pool.query(`INSERT INTO ${schema}_picks VALUES ($1, $2)`, [flow.id, idempotencyKey]);
      });
      return place;
    },
  });
  const fanOut = api.defineWorkflow({
    name: 'fan-out',
    version: 1,
    input: z.number(),
    triggers: [
      api.startOn(api.topic(FAN_OUT_TOPIC, { payload: z.number() }), { id: ({ payload }) => String(payload) }),
    ],
    async run(flow, order) {
      const confirmed: number[] = [];
      const attached = PLACES.slice(0, CHILDREN).map((place) => flow.child(item, place, { id: `${order}/${place}` }));
      const detached = PLACES.slice(CHILDREN).map(async (place) => {
        await flow.startChild(item, place, { id: `${order}/${place}` });
        confirmed.push(place);
      });
      const [results] = await flow.all([flow.all(attached), flow.all(detached), flow.publish(started, order)]);
      return [...results, ...confirmed];
    },
  });
  return [item, fanOut];
}

export class FanOutCheck {
  readonly #pool: pg.Pool;
  readonly #schema: string;
  /** How many children each order had when its message first arrived. */
  readonly #childCountByOrder = new Map<number, number>();

  constructor(pool: pg.Pool, schema: string) {
    this.#pool = pool;
    this.#schema = schema;
  }

  async createTable(): Promise<void> {
    await this.#pool.query(`CREATE TABLE ${this.#schema}_picks (id text, key text)`);
  }

  async onStarted(order: number): Promise<void> {
    const { length } = await this.#readChildren(order);
    if (!this.#childCountByOrder.has(order)) this.#childCountByOrder.set(order, length);
  }

  /** @param hasKills after a kill, a step may repeat with the same key */
  async findViolations(orders: readonly number[], hasKills: boolean): Promise<string[]> {
    const violations: string[] = [];
    for (const order of orders) {
      const parent = await this.#pool.query<{ result: string | null }>(
        `SELECT result FROM ${this.#schema}.workflow WHERE name = 'fan-out' AND id = $1`,
        [String(order)],
      );
      const children = await this.#readChildren(order);
      const result = parent.rows[0]?.result;
      const countAtMessage = this.#childCountByOrder.get(order);
      const created = children.map(({ id }) => id.split('/')[1]).join();
      if (result !== JSON.stringify(PLACES)) violations.push(`fan-out ${order} has the result ${result}`);
      if (created !== PLACES.join()) violations.push(`fan-out ${order} created the children [${created}]`);
      if (countAtMessage !== PLACES.length) {
        violations.push(`fan-out ${order} had ${countAtMessage} children when its message arrived`);
      }
      for (const { id, status, picks, keys } of children) {
        if (status !== 'completed' || (hasKills ? keys : picks) !== 1) {
          violations.push(`child ${id} is ${status}, and ran its step ${picks} times with ${keys} keys`);
        }
      }
    }
    return violations;
  }

  async #readChildren(order: number) {
    const { rows } = await this.#pool.query<{ id: string; status: string; picks: number; keys: number }>(
      `SELECT id, status, count(p.key)::int AS picks, count(DISTINCT p.key)::int AS keys
        FROM ${this.#schema}.workflow LEFT JOIN ${this.#schema}_picks p USING (id)
        WHERE name = 'item' AND starts_with(id, $1) GROUP BY number, id, status ORDER BY number`,
      [`${order}/`],
    );
    return rows;
  }
}
