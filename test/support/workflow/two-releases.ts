// Runs workers of this release and of an earlier one on one broker and store, in virtual time.
import * as core from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import * as workflow from 'pulsework/workflow';
import { onTestFinished } from 'vitest';
import type { Release as Commit } from '../../compat/stored-data.js';
import { seeded } from '../seeded.js';
import { releasedPackage } from './released-package.js';
import { storeWith } from './store-with.js';

export const current = { ...core, ...workflow };
export type Release = typeof current;

/** The store object of an earlier release over the same data. Its engine reads `capabilities`, which differ by release. */
export function storeOfRelease(release: Release, store: workflow.WorkflowStore): workflow.WorkflowStore {
  const capabilities: unknown = Reflect.get(release.memoryWorkflowStore(), 'capabilities');
  return storeWith(store, { capabilities } as Partial<workflow.WorkflowStore>);
}

/** @param commit the earlier release */
export async function twoReleases(
  definitionsOf: (release: Release) => workflow.WorkflowsOptions['definitions'],
  commit: Commit,
) {
  const old: Release = await releasedPackage(commit);
  const clock = new FakeClock();
  const zeroMs = clock.now();
  // Consistent hashing assigns keys by consumer name, which contains the process id and so differs in each run.
  const broker = new EmbeddedBroker({ clock, keySharedConsistentHashing: false });
  const random = seeded(1);
  const store = workflow.memoryWorkflowStore();
  await store.open();
  const runtimes = new Set<core.Runtime>();
  const stop = async (...which: core.Runtime[]) => {
    for (const runtime of which) runtimes.delete(runtime);
    await Promise.all([...which.map((runtime) => runtime.drain()), clock.advanceBy(1_000)]);
  };
  onTestFinished(() => stop(...runtimes));
  const startRuntime = async (release: Release, handlers: core.RuntimeOptions['handlers'] = []) => {
    const logger = core.consoleLogger({ level: 'silent' });
    const runtime = await release.Runtime.start({ transport: embedded({ broker }), clock, random, handlers, logger });
    runtimes.add(runtime);
    return runtime;
  };
  return {
    old,
    clock,
    broker,
    store,
    minute: () => Math.floor((clock.now() - zeroMs) / 60_000),
    /** @param release `current`, `old`, or any other result of `releasedPackage` */
    addWorker: async (release: Release, options: Partial<workflow.WorkflowsOptions> = {}) => {
      const runtime = await startRuntime(release);
      const shared = options.store ?? store;
      const workflows = await release.Workflows.start({
        runtime,
        definitions: definitionsOf(release),
        ...options,
        store: release === current ? shared : storeOfRelease(release, shared),
      });
      return { runtime, workflows, stop: () => stop(runtime) };
    },
    /** Returns a list that receives the payload of each later message on the topic. */
    watchTopic: async (topic: core.Topic<never>) => {
      const payloads: unknown[] = [];
      const handle = ({ payload }: core.Delivery) => (payloads.push(payload), core.success());
      await startRuntime(current, [
        core.defineHandler({ name: 'watch', source: topic, subscription: 'watch', concurrency: 1, handle }),
      ]);
      return payloads;
    },
    /** A client of this release. */
    addClient: async (ownStore = store) => {
      const runtime = await startRuntime(current);
      return workflow.WorkflowClient.connect({ runtime, store: ownStore, contracts: definitionsOf(current) });
    },
  };
}
