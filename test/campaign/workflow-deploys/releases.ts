// A series of releases of one application. Each makes one change to the release before it.
import { z } from 'zod';
import { skip, topic } from '../../../src/index.js';
import { defineWorkflow, signalOn, startOn, type ExtendedFlow } from '../../../src/workflow.js';

export const CHANGES = ['step', 'patch', 'version', 'schema', 'signal', 'trigger', 'limit', 'schedule'] as const;
export type Change = (typeof CHANGES)[number];
const NEEDS_VERSION: readonly Change[] = ['version', 'signal', 'trigger', 'schedule'];
export const TICK_MS = 2_000;

export interface WorkerSettings {
  readonly pulsarUrl: string;
  readonly postgresUrl: string;
  /** The PostgreSQL schema, and the prefix of all topics. */
  readonly name: string;
  readonly changes: readonly Change[];
}

export type RecordEffect = (id: string, step: string, cents: number) => Promise<unknown>;

export const eventsOf = (name: string) =>
  topic(`${name}-events`, { payload: z.object({ type: z.string(), id: z.string() }) });

/** Returns every version. An older version has the changes up to the one that replaced it. */
export function definitionsOf({ name, changes }: WorkerSettings, record: RecordEffect) {
  const ends = [...changes.flatMap((change, index) => (NEEDS_VERSION.includes(change) ? index : [])), changes.length];
  return ends.flatMap((end, index) => [
    orderOf(name, index + 1, changes.slice(0, end), record),
    defineWorkflow({
      name: `${name}-report`,
      version: index + 1,
      input: z.literal(reportInputOf(changes.slice(0, end))),
      run: (flow) => flow.step('report', () => record(flow.id, 'report', 0)),
    }),
  ]);
}

export const reportInputOf = (changes: readonly Change[]) => (changes.includes('schedule') ? 'regions' : 'region');

function orderOf(name: string, version: number, changes: readonly Change[], record: RecordEffect) {
  const has = (change: Change) => changes.includes(change);
  const events = eventsOf(name);
  const signal = has('signal') ? 'settled' : 'paid';
  const on = (type: string) => ({
    id: ({ payload }: { payload: { type: string; id: string } }) =>
      payload.type === type ? payload.id : skip('another type'),
  });
  const input: z.ZodType<{ id: string; factor?: number }, { id: string }> = has('schema')
    ? z.object({ id: z.string(), factor: z.number().default(1) })
    : z.object({ id: z.string() });
  return defineWorkflow({
    name,
    version,
    input,
    patches: { current: has('patch') ? ['price'] : [] },
    limits: has('limit') ? { concurrency: 200 } : undefined,
    triggers: [
      startOn(events, on('placed')),
      signalOn(events, { signal, ...on('paid') }),
      ...(has('trigger') ? [signalOn(events, { signal: 'packed', ...on('packed') })] : []),
    ],
    async run(flow: ExtendedFlow, order) {
      const cents = version * (has('patch') && flow.patched('price') ? 200 : 100);
      await flow.step('quote', () => record(order.id, 'quote', cents).then(() => has('step')));
      if (has('trigger')) await flow.signal('packed');
      await flow.signal(signal);
      await flow.step('charge', () => record(order.id, 'charge', has('schema') ? cents * (order.factor ?? 0) : cents));
    },
  });
}
