// One declaration types a workflow's signals, queries and updates everywhere. Checked by `tsc`, never run.
/* oxlint-disable typescript/no-unnecessary-type-parameters -- parameters are there for their types */
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { defineConfig } from 'pulsework/operations';
import { testWorkflow, type WorkflowTest } from 'pulsework/testing';
import {
  Query,
  Signal,
  Update,
  Workflow,
  defineWorkflow,
  memoryWorkflowStore,
  workflowContract,
  type ExtendedFlow,
  type WorkflowClient,
  type WorkflowDefinition,
  type ExtendedHandle,
  type WorkflowOptions,
  type WorkflowReference,
} from 'pulsework/workflow';
import { expectTypeOf } from 'vitest';
import { z } from 'zod';

declare const client: WorkflowClient;
declare const test: WorkflowTest;
declare const anyName: string;
declare const body: unknown;
declare function plainHelper(flow: ExtendedFlow): Promise<void>;
declare function contextHelper(flow: ExtendedFlow): Promise<void>;
declare function anyWorkflowHelper(flow: ExtendedFlow): Promise<void>;

const contract = workflowContract({
  name: 'order',
  version: 1,
  input: z.object({ id: z.string(), round: z.number().default(0) }),
  signals: { packed: z.object({ by: z.string() }), 'vote-1': z.string().transform(Number) },
  queries: { price: { input: z.string(), result: z.number() }, status: { result: z.string() } },
  updates: { add: { input: z.number(), result: z.number() } },
});

const order = defineWorkflow({
  ...contract,
  async run(flow, input) {
    expectTypeOf(await flow.signal('packed')).toEqualTypeOf<{ by: string }>();
    expectTypeOf(await flow.signal('vote-1', { timeoutMs: 5 })).toEqualTypeOf<number | undefined>();
    expectTypeOf(await flow.signal('packed', { payload: z.boolean() })).toEqualTypeOf<boolean>();
    expectTypeOf(await flow.signal(anyName)).toEqualTypeOf<unknown>();
    await flow.signal(`vote-${input.round}`);
    // @ts-expect-error -- the name is misspelled
    await flow.signal('pakced');
    flow.onSignal('packed', ({ by }) => by.length);
    // @ts-expect-error -- the name is misspelled
    flow.onSignal('pakced', () => 1);
    await flow.handle(contract, '2').signal('packed', { by: 'ann' });
    // @ts-expect-error -- the payload is wrong
    await flow.handle(contract, '2').signal('packed', { by: 1 });
    flow.query('price', (item) => item.length);
    // @ts-expect-error -- the answer is not a number
    flow.query('price', (item) => item);
    // @ts-expect-error -- the name is misspelled
    flow.query('prise', () => 1);
    await plainHelper(flow);
    await contextHelper(flow);
    await anyWorkflowHelper(flow);
    flow.onUpdate('add', (amount) => amount + 1);
    // @ts-expect-error -- the name is misspelled
    flow.onUpdate('dad', () => 1);
    const next = <N extends 'packed' | 'vote-1'>(name: N): Promise<unknown> => flow.signal(name);
    await next('packed');
    if (input.round === 1) return flow.continueAsNew({ id: input.id });
    if (input.round === 2) return flow.continueAsNew(body);
    // The next version may have another input.
    if (input.round === 3) return flow.continueAsNew({ round: 4 });
    return { total: 5 };
  },
});
defineWorkflow({ ...contract, run: plainHelper });

@Workflow(contract.name, contract)
class Order {
  @Signal(contract.signals.packed)
  packed(_: { by: string }): void {}

  // @ts-expect-error -- the schema returns a number
  @Signal(contract.signals['vote-1'])
  'vote-1'(_: string): void {}

  // @ts-expect-error -- the answer is not a number
  @Query(contract.queries.price)
  price(item: string): string {
    return item;
  }

  async run(flow: ExtendedFlow<typeof contract>): Promise<void> {
    // @ts-expect-error -- the name is misspelled
    await flow.signal('pakced');
  }
}

for (const workflow of [contract, order, Order]) await client.signal(workflow, '1', 'packed', { by: 'ann' });
// @ts-expect-error -- the name is misspelled
await client.signal(contract, '1', 'pakced', { by: 'ann' });
// @ts-expect-error -- the name is misspelled
await client.signal(order, '1', 'pakced', { by: 'ann' });
// @ts-expect-error -- the name is misspelled
await client.signal(Order, '1', 'pakced', { by: 'ann' });
// @ts-expect-error -- the payload belongs to another signal
await client.signal(order, '1', 'packed', '1');
await test.signal(order, '1', 'vote-1', '1');
// @ts-expect-error -- callers pass the input of the schema
await test.signal(order, '1', 'vote-1', 1);
await client.signalWithStart(order, { id: '1', input: { id: '1' }, signal: 'packed', payload: { by: 'ann' } });
// @ts-expect-error -- the payload is wrong
await client.signalWithStart(order, { id: '1', input: { id: '1' }, signal: 'packed', payload: { by: 1 } });

const handle = client.handle(order, '1');
await handle.signal('packed', { by: 'ann' });
// @ts-expect-error -- the payload is wrong
await handle.signal('packed', { by: 1 });
expectTypeOf(await handle.result()).toEqualTypeOf<{ total: number }>();
expectTypeOf(await handle.query('price', 'tea')).toEqualTypeOf<number>();
expectTypeOf(await client.query(contract, '1', 'status')).toEqualTypeOf<string>();
expectTypeOf(await test.query(Order, '1', 'price', 'tea')).toEqualTypeOf<number>();
expectTypeOf(await client.update(Order, '1', 'add', 1)).toEqualTypeOf<number>();
// @ts-expect-error -- the input is missing
await handle.query('price');
// @ts-expect-error -- the name is misspelled
await handle.query('prise', 'tea');

@Workflow('account', { version: 1, input: z.number() })
class Account {
  balance = 0;

  @Signal(z.number())
  deposit(cents: number): void {
    this.balance += cents;
  }

  @Query()
  covers(cents: number) {
    return cents <= this.balance;
  }

  @Update({ input: z.number(), validate: (cents, account: Account) => cents <= account.balance })
  async withdraw(cents: number, flow: ExtendedFlow<Account>) {
    await flow.sleep('settle', 1);
    return (this.balance -= cents);
  }

  // @ts-expect-error -- a static method has no workflow
  @Signal()
  static close(): void {}

  async run(flow: ExtendedFlow<Account>, opening: number) {
    await anyWorkflowHelper(flow);
    if (opening < 0) return flow.continueAsNew('0');
    if (opening === 0) return flow.continueAsNew(1);
    return this.balance;
  }
}

const account = await client.start(Account, { id: '1', input: 0 });
await account.signal('deposit', 5);
// @ts-expect-error -- the name is misspelled
await account.signal('depsoit', 5);
// @ts-expect-error -- the payload is wrong
await account.signal('deposit', '5');
expectTypeOf(await account.query('covers', 5)).toEqualTypeOf<boolean>();
expectTypeOf(await account.update('withdraw', 5)).toEqualTypeOf<number>();
expectTypeOf(await account.result()).toEqualTypeOf<number>();
// @ts-expect-error -- a field is not an update
await account.update('balance', 5);

@Workflow('approval', { version: 1, input: z.null() })
class Approval {
  async run(flow: ExtendedFlow<Approval>) {
    flow.query('stage', () => 'waiting');
    return flow.scope('wait', () => flow.signal('approved', { payload: z.string() }));
  }
}
await client.signal(Approval, '1', 'approved', 'ann');
await client.query(Approval, '1', 'stage');
expectTypeOf(await client.handle(Approval, '1').result()).toEqualTypeOf<string>();

const signals = { packed: z.object({ by: z.string() }), vote: z.string().transform(Number), any: z.unknown() };

@Workflow('parcel', { version: 1, input: z.null(), signals })
class Parcel {
  async run(flow: ExtendedFlow<{ signals: typeof signals }>): Promise<void> {
    expectTypeOf(await flow.signal('packed')).toEqualTypeOf<{ by: string }>();
    expectTypeOf(await flow.signal('vote', { timeoutMs: 5 })).toEqualTypeOf<number | undefined>();
    // @ts-expect-error -- the name is misspelled
    await flow.signal('pakced');
  }
}
await client.signal(Parcel, '1', 'vote', '5');
// @ts-expect-error -- the name is misspelled
await client.signal(Parcel, '1', 'pakced', { by: 'ann' });

// @ts-expect-error -- the class does not show the signals of its options
@Workflow('untyped', { version: 1, input: z.null(), signals })
export class UntypedSignals {
  async run(_: ExtendedFlow<UntypedSignals>): Promise<void> {}
}

// @ts-expect-error -- this flow accepts any name
@Workflow(contract.name, contract)
export class OpenSignals {
  async run(_: ExtendedFlow): Promise<void> {}
}

// @ts-expect-error -- the flow lacks a declared signal
@Workflow('missing', { version: 1, input: z.null(), signals })
export class MissingSignal {
  async run(_: ExtendedFlow<{ signals: Omit<typeof signals, 'vote'> }>): Promise<void> {}
}

// @ts-expect-error -- the flow has another payload
@Workflow('other', { version: 1, input: z.null(), signals: { ...signals, packed: z.number() } })
export class OtherPayload {
  async run(_: ExtendedFlow<{ signals: typeof signals }>): Promise<void> {}
}

@Workflow('methods', { version: 1, input: z.null(), signals: { packed: signals.packed } })
export class SignalMethods {
  @Signal(signals.packed)
  packed(_: { by: string }): void {}

  async run(flow: ExtendedFlow<SignalMethods>): Promise<void> {
    expectTypeOf(await flow.signal('packed')).toEqualTypeOf<{ by: string }>();
  }
}

const streams = { progress: z.number() };
const queries = { stage: { result: z.string() } };

@Workflow('crate', { version: 1, input: z.number(), signals, streams, queries })
class Crate {
  @Signal(z.boolean())
  sealed(_: boolean): void {}

  @Query({ input: z.string() })
  has(item: string): boolean {
    return item === 'tea';
  }

  @Update({ input: z.string() })
  add(item: string): number {
    return item.length;
  }

  async run(
    flow: ExtendedFlow<{ signals: typeof signals; streams: typeof streams; queries: typeof queries }>,
    size: number,
  ): Promise<number> {
    expectTypeOf(await flow.signal('packed')).toEqualTypeOf<{ by: string }>();
    await flow.child(Parcel, null);
    return size;
  }
}
await client.signal(Crate, '1', 'packed', { by: 'ann' });
await client.signal(Crate, '1', 'sealed', true);
expectTypeOf(await client.query(Crate, '1', 'has', 'tea')).toEqualTypeOf<boolean>();
expectTypeOf(await client.query(Crate, '1', 'stage')).toEqualTypeOf<string>();
expectTypeOf(await client.update(Crate, '1', 'add', 'tea')).toEqualTypeOf<number>();
// @ts-expect-error -- the payload has another type
await client.signal(Crate, '1', 'sealed', 'yes');
// @ts-expect-error -- the name is misspelled
await client.signal(Crate, '1', 'pakced', { by: 'ann' });
// @ts-expect-error -- the name is misspelled
await client.query(Crate, '1', 'hsa', 'tea');
// @ts-expect-error -- the input has another type
await client.update(Crate, '1', 'add', 5);
// @ts-expect-error -- the name is misspelled
client.handle(Crate, '1').stream('porgress');
await testWorkflow(Crate);
defineConfig({ workflows: { store: memoryWorkflowStore(), definitions: [Crate, Parcel] } });

@Workflow('no-flow', { version: 1, input: z.null(), signals })
export class WithoutFlow {
  async run(): Promise<void> {}
}

export function withGenericSignals<S extends Record<string, StandardSchemaV1>>(declared: S): unknown {
  @Workflow('generic', { version: 1, input: z.null(), signals: declared })
  class Generic {
    async run(_: ExtendedFlow<{ signals: S }>): Promise<void> {}
  }
  return Generic;
}

// @ts-expect-error -- the option is misspelled
@Workflow('typo', { version: 1, input: z.null(), signal: signals })
export class MisspelledOption {
  async run(): Promise<void> {}
}

declare const anyOptions: WorkflowOptions;

@Workflow('any-options', anyOptions)
export class UnknownSignals {
  async run(_: ExtendedFlow<UnknownSignals>): Promise<void> {}
}

// Programs that were written before these types existed.
await client.signal(order, '1', anyName, body);
await client.signal(order, '1', 'packed', body);
await client.signal('order', '1', 'anything', 1);
await handle.signal(anyName, body);
await handle.query(anyName);
export const untyped: [ExtendedHandle, WorkflowDefinition, WorkflowReference] = [handle, order, Account];

const bare = defineWorkflow({
  name: 'bare',
  version: 1,
  input: z.null(),
  queries: { status: z.string() },
  async run(flow) {
    flow.query('undeclared', () => 1);
    await flow.signal('anything');
  },
});
expectTypeOf(await client.query(bare, '1', 'status')).toEqualTypeOf<string>();
await client.query(bare, '1', 'undeclared');
await client.signal(bare, '1', 'anything', 1);

@Workflow('plain', { version: 1, input: z.null() })
class Plain {
  async approve(flow: ExtendedFlow): Promise<void> {
    await flow.signal('approve');
  }

  run(flow: ExtendedFlow): Promise<void> {
    return this.approve(flow);
  }
}
await client.signal(Plain, '1', 'approve', { by: 'ann' });
await client.signal(Plain, '1', 'other');

export async function genericCaller<W extends WorkflowReference>(workflow: W): Promise<unknown> {
  await client.signal(workflow, '1', 'packed', { by: 'ann' });
  await test.signal(workflow, '1', anyName, body);
  await client.handle(workflow, '1').query('status');
  return client.query(workflow, '1', 'status');
}

export function genericDefinition<S extends StandardSchemaV1, Signals extends Record<string, StandardSchemaV1>>(
  schema: S,
  signals: Signals,
): WorkflowDefinition<StandardSchemaV1.InferInput<S>, StandardSchemaV1.InferOutput<S>> {
  return defineWorkflow({
    name: 'loop',
    version: 1,
    input: schema,
    result: schema,
    signals,
    async run(flow, input) {
      await flow.signal('tick');
      await plainHelper(flow);
      return flow.continueAsNew(input);
    },
  });
}
