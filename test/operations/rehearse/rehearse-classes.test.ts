// Rehearsals of decorated classes, with and without a container.
import 'reflect-metadata';
import { Inject, Injectable } from '@nestjs/common';
import { Container, inject } from 'inversify';
import { RuntimeRef, days, idempotent, memoryIdempotencyStore, success, topic } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { inversifyResolver } from 'pulsework/inversify';
import { rehearse, type PulseworkConfig } from 'pulsework/operations';
import { testFleet } from 'pulsework/testing';
import { Workflow, WorkflowsRef, type ExtendedFlow } from 'pulsework/workflow';
import { expect, onTestFinished, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';

const store = memoryIdempotencyStore();

function classes(name: string, step: string) {
  @Injectable()
  @Handler({ name, subscription: 'billing' })
  class Billing {
    constructor(@Inject(RuntimeRef) @inject(RuntimeRef) readonly runtime: RuntimeRef) {}

    @Subscribe(topic('orders'), {
      idempotent: idempotent({ key: () => 'a', scope: `billing/${name}.charge`, store, ttlMs: days(1) }),
    })
    charge() {
      return success();
    }
  }

  @Injectable()
  @Workflow('ship', { version: 1, input: z.unknown() })
  class Ship {
    constructor(@Inject(WorkflowsRef) @inject(WorkflowsRef) readonly workflows: WorkflowsRef) {}

    async run(flow: ExtendedFlow<Ship>) {
      await flow.step(step, async () => {
        await this.workflows.get();
      });
      await flow.signal('paid');
    }
  }
  return { handlers: [Billing], ...running(Ship) };
}

test.each<[string, () => PulseworkConfig['resolve']]>([
  ['Inversify', () => inversifyResolver(new Container())],
  ['a resolver that injects nothing, as for NestJS', () => (Class) => new Class()],
])('classes are rehearsed with %s', async (_, resolver) => {
  const fleet = await testFleet(() => ({ ...classes('Billing', 'scan'), resolve: inversifyResolver(new Container()) }));
  onTestFinished(() => fleet.close());
  await fleet.workflows.start('ship', { id: 'a', input: {} });
  await fleet.settled();
  const failuresOf = async (name: string, step: string) => {
    const { findings } = await fleet.operate(rehearse, { ...classes(name, step), resolve: resolver() });
    return findings.filter(({ status }) => status !== 'warning').map(({ message }) => message);
  };

  expect(await failuresOf('Billing', 'scan')).toEqual([]);
  expect(await failuresOf('Payments', 'extract')).toEqual([
    expect.stringContaining('1 run of "ship" version 1 would block'),
    expect.stringContaining('renaming "Billing.charge" to "Payments.charge" changes its idempotency scope'),
  ]);
});

test('a handler class may depend on the runtime in a release without workflows', async () => {
  const fleet = await testFleet({ handlers: [] }, { workers: 1 });
  onTestFinished(() => fleet.close());
  const { handlers } = classes('Billing', 'scan');

  expect(await fleet.operate(rehearse, { handlers, resolve: inversifyResolver(new Container()) })).toMatchObject({
    ok: true,
  });
});

test('a dependency without a binding fails the rehearsal, which creates no handler', async () => {
  let created = 0;
  @Handler({ subscription: 'mail' })
  class Mail {
    constructor(@inject('smtp') readonly smtp: unknown) {
      created += 1;
    }

    @Subscribe(topic('mails'))
    send() {
      return success();
    }
  }
  const bound = new Container();
  bound.bind('smtp').toDynamicValue(() => (created += 1));
  const fleet = await testFleet({ handlers: [] }, { workers: 1 });
  onTestFinished(() => fleet.close());
  const rehearseWith = (config: PulseworkConfig) => fleet.operate(rehearse, { handlers: [Mail], ...config });

  expect(await rehearseWith({ resolve: inversifyResolver(bound) })).toMatchObject({ ok: true });
  const { ok, findings } = await rehearseWith({ resolve: inversifyResolver(new Container()) });
  expect([ok, findings[0]?.message]).toEqual([false, expect.stringMatching(/would not start.*Mail.*smtp/)]);
  expect(await rehearseWith({ resolve: inversifyResolver(new Container()), onStart: () => undefined })).toMatchObject({
    ok: true,
  });
  expect((await rehearseWith({ resolve: (Class) => new Class() })).notChecked?.at(-1)).toMatch(/dependencies of Mail/);
  expect(created).toBe(0);
});
