// The workflows of `worker.ts`, which use the features of release 506a99dd. Do not adapt them to later releases.
import { days, hours, topic, type EffectStore } from 'pulsework';
import { defineWorkflow, resolveOn, scheduledTime, signalOn, startOn } from 'pulsework/workflow';
import { z } from 'zod';
import { patchesOfLaterReleases } from '../listed-patches.js';

export const writing = process.argv[2] === 'write';
/** The steps that ran in this process. */
export const runs: string[] = [];
export const ran = (name: string) => (runs.push(name), name);
export const never = () => new Promise<never>(() => {});
/** The callback tokens by workflow id. */
export const tokens: Record<string, string> = {};

/** With the input `interrupted`, the first process dies in the middle of the step. */
export const chat = defineWorkflow({
  name: 'chat',
  version: 1,
  input: z.string(),
  streams: { words: z.string(), status: z.object({ at: z.date() }) },
  async run(flow, kind) {
    flow.write('status', { at: new Date(1_000) });
    await flow.step('generate', async (step) => {
      for (const word of ['one', 'två']) await step.write('words', `${word} ${step.attempt}`);
      if (writing && kind === 'interrupted') await never();
      await step.write('words', `three ${step.attempt}`);
    });
    if (kind === 'waiting') await flow.signal('go');
    flow.write('status', { at: new Date(2_000) });
    return kind;
  },
});

/** The input says whether the run continues as new after its answer. */
export const approval = defineWorkflow({
  name: 'approval',
  version: 1,
  input: z.enum(['once', 'continues', 'continued']),
  async run(flow, kind): Promise<string> {
    if (kind === 'continued') return `continued ${String(await flow.signal('go'))}`;
    const timeoutMs = flow.id === 'expiring' ? hours(1) : days(1);
    const { token, result } = await flow.callback('approval', { payload: z.string(), timeoutMs });
    await flow.step('ask', () => void (tokens[flow.id] = token));
    const answer = (await result) ?? 'expired';
    return kind === 'continues' ? flow.continueAsNew('continued') : answer;
  },
});

export const payments = topic('payments', { payload: z.string() });
export const checkout = defineWorkflow({
  name: 'checkout',
  version: 1,
  input: z.null(),
  triggers: [resolveOn(payments, { callback: 'payment', key: ({ key }) => key! })],
  run: async (flow) => (await flow.callback('payment', { key: flow.id })).result,
});

export const batches = defineWorkflow({
  name: 'batches',
  version: 1,
  input: z.null(),
  signals: { row: z.number() },
  async run(flow) {
    const first = await flow.collect('row', { maxItems: 2 });
    return [first, await flow.collect('row', { maxItems: 3, maxWaitMs: days(1) })];
  },
});

export const transferOn = (effects: EffectStore<object>) =>
  defineWorkflow({
    name: 'transfer',
    version: 1,
    input: z.null(),
    async run(flow) {
      const compensate = () => void ran(`refund ${flow.id}`);
      const receipt = await flow.step('debit', () => ran(`debit ${flow.id}`), { effects, compensate });
      if (flow.id === 'refunded') await flow.signal('never');
      return receipt;
    },
  });

/** A run whose input begins with `slow` is still cleaning up when the first process dies. */
export const reminder = defineWorkflow({
  name: 'reminder',
  version: 1,
  input: z.string(),
  idReuse: 'after-end',
  async run(flow, text) {
    try {
      if (text.endsWith('waits')) await flow.signal('never');
      return await flow.step('send', () => ran(`remind ${flow.id} ${text}`));
    } finally {
      const cleanUp = () => (writing && text.startsWith('slow') ? never() : void ran(`clean up ${flow.id} ${text}`));
      await flow.step('clean up', cleanUp, { onCancel: 'finish' });
    }
  },
});

/** Has a declared patch, parallel items, a race loser that is awaited again, and a held step. */
export const ingest = defineWorkflow({
  name: 'ingest',
  version: 1,
  input: z.null(),
  patches: { current: ['check'] },
  onStepExhausted: 'hold',
  async run(flow) {
    const isChecked = flow.patched('check');
    const files = await flow.map('read', ['a', 'b', 'c'], (file) => ran(`read ${flow.id} ${file}`));
    const wait = flow.sleep('long', hours(1));
    await flow.race({ wait, reminder: flow.sleep('short', 10) });
    const store = () => {
      if (writing && flow.id === 'held') throw new Error('the disk is full');
      return ran(`store ${flow.id}`);
    };
    await flow.step('store', store, { redelivery: { maxDeliveries: 1 } });
    await wait;
    return { isChecked, files };
  },
});

export const sweep = defineWorkflow({
  name: 'sweep',
  version: 1,
  input: z.null(),
  ...patchesOfLaterReleases({ current: ['undeclared'] }),
  async run(flow) {
    const isPatched = flow.patched('undeclared');
    await flow.sleep('wait', hours(1));
    return flow.step('sweep', () => `${ran(`sweep ${flow.id}`)} ${isPatched}`);
  },
});

/** More holders and waiters than a limiter keeps in its own record. */
export const RENDERS = { count: 150, concurrency: 20 };
export const render = defineWorkflow({
  name: 'render',
  version: 1,
  input: z.null(),
  limits: { concurrency: RENDERS.concurrency },
  async run(flow) {
    await flow.step('begin', () => void rendering.push(flow.id));
    await flow.signal('done');
  },
});
export const rendering: string[] = [];

/** These keys share one limiter, and are more than it keeps in its own record. */
export const TENANTS = [554, 647, 666, 1107, 1138, 1420, 1612, 1666, 1963, 2174, 2540, 2865].map(String);
export const sync = defineWorkflow({
  name: 'sync',
  version: 1,
  input: z.string(),
  limits: { concurrency: 100, perKey: { key: (tenant) => tenant, concurrency: 1 } },
  async run(flow) {
    await flow.step('begin', () => void syncing.push(flow.id));
    await flow.signal('done');
  },
});
export const syncing: string[] = [];

export const billing = defineWorkflow({
  name: 'billing',
  version: 1,
  input: z.string(),
  run: (flow, input) => flow.step('bill', () => `${input} ${scheduledTime(flow)?.toISOString()}`),
});

export const parcels = topic('parcels', { payload: z.string() });
export const scans = topic('scans', { payload: z.string() });
const byPayload = { id: ({ payload }: { payload: string }) => payload };
/** The versions differ in their triggers, so a worker of version 1 forwards the messages for runs of version 2. */
export const parcelOf = (version: 1 | 2) =>
  defineWorkflow({
    name: 'parcel',
    version,
    input: z.string(),
    triggers: [startOn(parcels, byPayload), signalOn(scans, { signal: `scan ${version}`, ...byPayload })],
    async run(flow) {
      const key = await flow.step('label', ({ idempotencyKey }) => idempotencyKey);
      return [version, key, await flow.signal(`scan ${version}`, { timeoutMs: days(1) })];
    },
  });

export const definitions = [chat, approval, checkout, batches, reminder, ingest, sweep, render, sync, billing];
