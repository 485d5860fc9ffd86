// `@Signal`, `@Query` and `@Update` methods.
import { transformSync } from 'esbuild';
import { testWorkflow } from 'pulsework/testing';
import {
  Query,
  Signal,
  Update,
  Workflow,
  workflowContract,
  type ExtendedFlow,
  type WorkflowClass,
} from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';

const SOURCE = `
  class Counting {
    total = 0;
    @Signal(z.number()) reset(total) { this.total = total; }
    @Query({ input: z.number() }) times(factor) { return this.total * factor; }
    @Update() add(amount) { throw new Error('overridden'); }
  }
  @Workflow('counter', { version: 1, input: z.number() })
  class Counter extends Counting {
    @Update({ input: z.coerce.number(), validate: (amount, counter) => counter.total + amount <= 10 })
    async add(amount, flow) { return (this.total += await flow.step('add', () => amount)); }
    async run(flow, goal) {
      await flow.condition('reached', () => this.total >= goal);
      return this.total;
    }
  }`;

function compiled(experimentalDecorators: boolean): WorkflowClass {
  const tsconfigRaw = { compilerOptions: { experimentalDecorators } };
  const { code } = transformSync(SOURCE, { loader: 'ts', target: 'es2022', tsconfigRaw });
  const imports = { Query, Signal, Update, Workflow, z };
  // oxlint-disable-next-line typescript/no-implied-eval -- the test runner compiles only one decorator mode
  const load = new Function(...Object.keys(imports), `${code}; return Counter;`) as (...args: unknown[]) => never;
  return load(...Object.values(imports));
}

it.each([true, false])(
  'own and inherited decorated methods handle updates, queries and signals (experimentalDecorators: %s)',
  async (mode) => {
    const Counter = compiled(mode);
    await using test = await testWorkflow(Counter);
    for (const id of ['a', 'b']) await test.start('counter', { id, input: 10 });
    expect(await test.update('counter', 'a', 'add', '4')).toBe(4);
    await expect(test.update('counter', 'a', 'add', 7)).rejects.toMatchObject({ code: 'WORKFLOW_VALUE_INVALID' });
    test.kill();
    await test.restart();
    expect([await test.query('counter', 'a', 'times', 3), await test.query('counter', 'b', 'times', 3)]).toEqual([
      12, 0,
    ]);
    await test.signal('counter', 'b', 'reset', 11);
    await expect(test.signal('counter', 'b', 'rest', 1)).rejects.toThrow('declared signals: reset');
    expect(await test.result('counter', 'b')).toBe(11);
    await test.update('counter', 'a', 'add', 6);
    expect(await test.result('counter', 'a')).toBe(10);
    expect(test.steps).toEqual(['add', 'add']);
  },
);

const contract = workflowContract({
  name: 'cart',
  version: 1,
  input: z.null(),
  updates: { add: { input: z.string().transform(Number) } },
});

@Workflow(contract.name, contract)
class Cart {
  @Update()
  add(cents: number): number {
    return cents + 1;
  }

  run(flow: ExtendedFlow<typeof contract>): Promise<boolean> {
    return flow.condition('never', () => false);
  }
}

it("a decorated update method without schemas parses its input with the workflow contract's schema", async () => {
  await using test = await testWorkflow(Cart);
  await test.start(contract, { id: 'a', input: null });
  expect(await test.update(contract, 'a', 'add', '4')).toBe(5);
});

it("startup fails if a decorated method does not match the workflow's contract", async () => {
  @Workflow(contract.name, contract)
  class Wrong {
    @Update({ input: z.number() })
    add(): void {}

    @Signal()
    clsoe(): void {}

    async run(): Promise<void> {}
  }
  const starting = testWorkflow(Wrong);
  await expect(starting).rejects.toThrow('@Update method "add" has other schemas than "updates.add"');
  await expect(starting).rejects.toThrow('@Signal method "clsoe" is not in the contract');
});

it('startup fails if the dependency resolver returns the same instance of a workflow class twice', async () => {
  const cart = new Cart();
  await expect(testWorkflow(Cart, { resolve: () => cart })).rejects.toThrow('returned the same instance twice');
});

it('a workflow decorator on a static method throws', () => {
  const define = (): unknown => {
    class Wrong {
      // @ts-expect-error -- the method is static
      @Query()
      static total(): void {}

      async run(): Promise<void> {}
    }
    return Wrong;
  };
  expect(define).toThrow('@Query on "total" must be on a public instance method');
});
