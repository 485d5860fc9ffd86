// Two workers of one service during a deploy: one runs the old code, and the other the new code.
import { Runtime, consoleLogger, minutes, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock, testWorkflow } from 'pulsework/testing';
import {
  Workflows,
  defineWorkflow,
  memoryWorkflowStore,
  type ExtendedFlow,
  type WorkflowDefinition,
} from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { isInternalRecord } from '../../../src/workflow/storage/internal/record-kinds.js';

const before = defineWorkflow({
  name: 'job',
  version: 1,
  input: z.object({ n: z.number() }),
  signals: { stop: z.null() },
  run: async (flow, { n }) => (await flow.signal('stop'), `before ${n}`),
});
const after = defineWorkflow({
  name: 'job',
  version: 2,
  input: z.object({ text: z.string() }),
  signals: { go: z.null() },
  run: async (flow, { text }) => (await flow.signal('go'), `after ${text}`),
});
const IDS = Array.from({ length: 20 }, (_, n) => `w${n}`);

class Deploy {
  readonly clock = new FakeClock();
  readonly #broker = new EmbeddedBroker({ clock: this.clock });
  readonly store = memoryWorkflowStore();
  readonly #runtimes: Runtime[] = [];
  readonly warnings: unknown[] = [];

  async process(...definitions: readonly WorkflowDefinition[]) {
    const transport = embedded({ broker: this.#broker });
    const warn = (message: string, fields: unknown): void => void this.warnings.push(message, fields);
    const logger = Object.assign(consoleLogger({ level: 'silent' }), { warn });
    const runtime = await Runtime.start({ transport, handlers: [], logger, random: () => 0.5 });
    this.#runtimes.push(runtime);
    const workflows = await Workflows.start({ runtime, store: this.store, definitions });
    await this.clock.advanceBy(seconds(1));
    return { workflows, runtime };
  }

  async ends(): Promise<readonly unknown[]> {
    const records = await this.store.list({ limit: 100 });
    return records
      .filter((record) => !isInternalRecord(record))
      .map(({ id, version, status }) => `${id} ${version} ${status}`)
      .toSorted();
  }

  async pass<T>(work: Promise<T>, ms = seconds(30)): Promise<T> {
    await this.clock.advanceBy(ms);
    return work;
  }

  async close(): Promise<void> {
    await this.pass(Promise.all(this.#runtimes.map((runtime) => runtime.close())));
  }
}

const all = (version: number, status: string) => IDS.map((id) => `${id} ${version} ${status}`).toSorted();

it('workflows of a new version complete while an old worker is still running', async () => {
  const deploy = new Deploy();
  await deploy.process(before);
  const young = await deploy.process(before, after);
  await deploy.pass(Promise.all(IDS.map((id) => young.workflows.start(after, { id, input: { text: id } }))));
  await deploy.pass(Promise.all(IDS.map((id) => young.workflows.signal(after, id, 'go', null))));

  expect(await deploy.ends()).toEqual(all(2, 'completed'));
  expect(deploy.warnings).toEqual([]);
  await deploy.close();
});

it('a workflow started by the old process keeps its version, whichever process runs it', async () => {
  const deploy = new Deploy();
  const young = await deploy.process(before, after);
  const old = await deploy.process(before);
  await deploy.pass(Promise.all(IDS.map((id) => old.workflows.start(before, { id, input: { n: 1 } }))));
  await deploy.pass(old.runtime.close(), minutes(1));
  expect(await deploy.ends()).toEqual(all(1, 'running'));
  await deploy.pass(Promise.all(IDS.map((id) => young.workflows.cancel('job', id))));
  expect(await deploy.ends()).toEqual(all(1, 'cancelled'));
  await deploy.close();
});

it('continueAsNew uses the newest version whose schema accepts the input', async () => {
  const loop = (version: number, input: z.ZodType) =>
    defineWorkflow({
      name: 'loop',
      version,
      input,
      async run(flow: ExtendedFlow) {
        await flow.sleep('nap', minutes(1));
        return flow.continueAsNew({ n: 1 });
      },
    });
  const one = loop(1, z.object({ n: z.number() }));
  const two = loop(2, z.any());
  const three = loop(3, z.object({ text: z.string() }));
  await using test = await testWorkflow(one);
  await test.start(one, { id: '1', input: { n: 0 } });
  await test.advanceBy(minutes(1));
  expect(await test.describe(one, '1')).toMatchObject({ version: 1, run: 2, status: 'running' });
  await test.restart([one, two, three]);
  await test.advanceBy(minutes(1));
  expect(await test.describe(one, '1')).toMatchObject({ version: 2, status: 'running' });
  await test.advanceBy(minutes(2));
  expect(await test.describe(one, '1')).toMatchObject({ version: 2, status: 'running' });
});
