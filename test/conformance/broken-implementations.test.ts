// The conformance cases reject implementations that break the contract, and accept the variations that it allows.
import type { Subscription, Transport } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import {
  FakeClock,
  conformanceCases,
  runConformanceCase,
  workflowStoreCases,
  type ConformanceHarness,
} from 'pulsework/testing';
import { missingFor } from '../../src/testing/conformance/transport/conformance-case.js';
import { memoryWorkflowStore, type RestoredWorkflow, type WorkflowStore } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { overrideSubscription } from '../../src/testing/faults/override-subscription.js';
import { storeWith } from '../support/workflow/store-with.js';

class Harness implements ConformanceHarness {
  readonly clock = new FakeClock();
  readonly #broker = new EmbeddedBroker({ clock: this.clock });
  readonly #change: Partial<Subscription>;

  constructor(change: Partial<Subscription> = {}) {
    this.#change = change;
  }

  async newTransport(): Promise<Transport> {
    const inner = embedded({ broker: this.#broker });
    return {
      name: inner.name,
      capabilities: inner.capabilities,
      maxMessageBytes: inner.maxMessageBytes,
      subscribe: async (spec) => overrideSubscription(await inner.subscribe(spec), this.#change),
      publisher: (topic) => inner.publisher(topic),
      close: () => inner.close(),
    };
  }

  async newTopic(): Promise<string> {
    return this.#broker.fullName('orders');
  }

  elapse(ms: number): Promise<void> {
    return this.clock.advanceBy(ms);
  }

  async unload(topic: string): Promise<void> {
    this.#broker.unload(topic);
  }

  async readDeadLetters(): Promise<never[]> {
    return [];
  }
}

function runTransportCase(description: string, harness: ConformanceHarness): Promise<void> {
  return runConformanceCase(
    conformanceCases.find((each) => each.description === description)!,
    harness,
  );
}

async function runStoreCase(
  description: string,
  change: (inner: WorkflowStore) => Partial<WorkflowStore>,
): Promise<void> {
  const inner = memoryWorkflowStore();
  await inner.open();
  await workflowStoreCases.find((each) => each.description === description)!.run(storeWith(inner, change(inner)));
}

it('a harness can be an instance of a class', async () => {
  await expect(
    runTransportCase('a publisher continues in a new ledger after an unload', new Harness()),
  ).resolves.toBeUndefined();
});

it('a transport without delayed delivery skips the cases that need it to carry a delivery time', () => {
  const cases = conformanceCases.filter(({ description }) => description.includes('enforces a delivery time'));

  expect(cases.map((each) => missingFor(each, new Set(), new Harness()))).toEqual(
    new Array(2).fill('the transport or its harness lacks delayed-delivery'),
  );
});

it('a transport fails if it ignores a seek to a time after the last message', async () => {
  const ignoring = new Harness({ seek: async () => undefined });

  await expect(
    runTransportCase('a seek to a time after the last message waits for the next one', ignoring),
  ).rejects.toThrow('expected ["c"], got ["a"]');
});

it('a case that fails stops the runtime that it started', async () => {
  const harness = new Harness();
  const description =
    'runtime, exclusive: a message that always fails is dead-lettered with the reason, and the original is acknowledged';
  const startMs = harness.clock.elapsedMs();
  harness.elapse = async (ms) => {
    await harness.clock.advanceBy(ms);
    if (harness.clock.elapsedMs() - startMs > 50) throw new Error('the harness failed');
  };

  await expect(runTransportCase(description, harness)).rejects.toThrow('the harness failed');

  expect(harness.clock.pendingTimers).toEqual([]);
});

it('a workflow store fails if its reads return the input that it holds', async () => {
  const sharingInput = (inner: WorkflowStore): Partial<WorkflowStore> => {
    let input: unknown;
    const share = <T extends { readonly record: object }>(found: T | undefined): T | undefined =>
      found && { ...found, record: { ...found.record, input } };
    return {
      start: (key, workflow, nowMs) => (({ input } = workflow), inner.start(key, workflow, nowMs)),
      acquire: async (key, lease) => share(await inner.acquire(key, lease)),
      read: async (key) => share(await inner.read(key)),
    };
  };

  await expect(
    runStoreCase('mutating a returned record or journal does not change the store', sharingInput),
  ).rejects.toThrow('expected {"order":"A-1"}, got {"order":"changed"}');
});

it('a workflow store may report the newest event in the answer to any write', async () => {
  const reporting = (inner: WorkflowStore): Partial<WorkflowStore> => ({
    write: async (key, write) => ({ inboxSeq: 1, ...(await inner.write(key, write)) }),
  });

  await expect(
    runStoreCase('a new event rejects a conditional last write, which then changes nothing', reporting),
  ).resolves.toBeUndefined();
});

it.each([
  ['the cause of a failure', { subscribe: () => Promise.reject(new Error('no route')) }, 'no route'],
  ['the close, if the case passed', {}, 'closing the transports: timed out'],
])('a case whose transport never closes reports %s', async (_, change, message) => {
  class NeverClosing extends Harness {
    readonly timeoutMs = 100;

    override async newTransport(): Promise<Transport> {
      return { ...(await super.newTransport()), ...change, close: () => new Promise(() => undefined) };
    }
  }

  await expect(
    runTransportCase('an existing subscription ignores the initial position', new NeverClosing()),
  ).rejects.toThrow(message);
});

it.each<[string, (workflow: RestoredWorkflow) => RestoredWorkflow]>([
  ['the start time of a run', (workflow) => ({ ...workflow, record: { ...workflow.record, startAtMs: undefined } })],
  ['the timeout of a run', (workflow) => ({ ...workflow, record: { ...workflow.record, timeoutMs: undefined } })],
  ['a cancellation that came before a delayed start', (workflow) => ({ ...workflow, isStart: false })],
  ['the difference between a start and a fork', (workflow) => ({ ...workflow, isStart: true })],
])('a workflow store fails if its restore drops %s', async (_, drop) => {
  const runAllCases = async (): Promise<void> => {
    for (const { description } of workflowStoreCases) {
      await runStoreCase(description, (inner) => ({ restore: (workflow) => inner.restore(drop(workflow)) }));
    }
  };

  await expect(runAllCases()).rejects.toThrow('expected');
});
