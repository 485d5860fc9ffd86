// A worker does not start if a step changes a variable that the workflow then reads.
import { transformSync, type TransformOptions } from 'esbuild';
import { runInThisContext } from 'node:vm';
import { rehearse } from 'pulsework/operations';
import { replayHistory, testRuntime, testWorkflow } from 'pulsework/testing';
import { Query, Workflow, defineWorkflow, type ExtendedFlow, type WorkflowOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

type Code = (flow: ExtendedFlow) => Promise<unknown>;

const START = { id: 'A', input: null };
const OPTIONS = { version: 1, input: z.null() };

const order = (run: Code, options: Partial<WorkflowOptions> = {}) =>
  defineWorkflow({ name: 'order', ...OPTIONS, ...options, run });

async function setsThePrice(flow: ExtendedFlow): Promise<number> {
  let price = 100;
  await flow.step('discount', () => void (price = 80));
  return flow.step('charge', () => price);
}

async function returnsThePrice(flow: ExtendedFlow): Promise<number> {
  const price = await flow.step('discount', () => 80);
  return flow.step('charge', () => price);
}

const refusalOf = (target: string) => ({
  code: 'CONFIGURATION_INVALID',
  message: expect.stringContaining(`workflow "order" version 1: a step changes \`${target}`) as string,
});

it('the start fails with the variable and both remedies', async () => {
  const starting = testRuntime(running(order(setsThePrice)));

  await expect(starting).rejects.toMatchObject(refusalOf('price`'));
  await expect(starting).rejects.toThrow(/return the value from the step.*waive: \['no-mutation-in-step'\]/);
});

const HELPER = `async (flow) => {
  const lines = [];
  const reserve = () => { lines.push('tent'); };
  await flow.step('reserve', reserve);
  return lines;
}`;

it.each<{ form: string; source: string; options: TransformOptions }>([
  { form: 'a method', source: `({ ${String(setsThePrice).replace('function ', '')} }).setsThePrice`, options: {} },
  { form: 'code with the names that tsx keeps', source: HELPER, options: { keepNames: true } },
  { form: 'minified code', source: HELPER, options: { minify: true } },
])('the check reads $form', async ({ source, options }) => {
  const { code } = transformSync(`return ${source}`, options);
  const run = runInThisContext(`(() => { ${code} })()`) as Code;

  await expect(testWorkflow(order(run))).rejects.toMatchObject(refusalOf(''));
});

it('the check reads the fields of a class, an inherited run method and a query method', async () => {
  class Checkout {
    price = 100;
    async run(flow: ExtendedFlow) {
      await flow.step('discount', () => void (this.price = 80));
      return this.price;
    }
  }
  @Workflow('order', OPTIONS)
  class Inherited extends Checkout {}
  @Workflow('order', OPTIONS)
  class Queried {
    status = 'new';
    @Query()
    progress() {
      return this.status;
    }
    async run(flow: ExtendedFlow) {
      await flow.step('pay', () => void (this.status = 'paid'));
    }
  }

  await expect(testWorkflow(Inherited)).rejects.toMatchObject(refusalOf('this.price`'));
  await expect(testWorkflow(Queried)).rejects.toMatchObject(refusalOf('this.status`'));
});

it.each([
  { name: 'returns the value', definition: order(returnsThePrice) },
  { name: 'waives the check', definition: order(setsThePrice, { waive: ['no-mutation-in-step'] }) },
  { name: 'has no source that parses', definition: order(setsThePrice.bind(undefined)) },
])('a workflow that $name starts', async ({ definition }) => {
  await using test = await testWorkflow(definition);
  await test.start(definition, START);

  expect(await test.result(definition, 'A')).toBe(80);
});

it('an unknown name in "waive" is rejected', async () => {
  const definition = order(returnsThePrice, { waive: ['price' as never] });

  await expect(testWorkflow(definition)).rejects.toThrow('"waive" must be an array of check names');
});

it('a rehearsal and replayHistory report the refusal before the deploy', async () => {
  const fleet = await startFleet(running(order(returnsThePrice)), { workers: 1 });
  await (await fleet.workflows.start('order', START)).result();

  const { ok, findings } = await fleet.operate(rehearse, running(order(setsThePrice)));

  expect(ok).toBe(false);
  expect(findings.map(({ message }) => message)).toContainEqual(expect.stringMatching(/would not start: .*`price`/));
  const history = await fleet.workflows.history('order', 'A');
  await expect(replayHistory(order(setsThePrice), history)).rejects.toMatchObject(refusalOf('price`'));
});
