// Deploys workers of any release for a workflow with limits, on one broker and store, in virtual time.
import { consoleLogger, type Runtime } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { memoryWorkflowStore, type WorkflowLimits } from 'pulsework/workflow';
import { onTestFinished } from 'vitest';
import { z } from 'zod';
import { SeededRandomValues } from '../../../src/workflow/values/seeded-values.js';
import { current, storeOfRelease, type Release } from './two-releases.js';

export const range = (length: number): number[] => Array.from({ length }, (_, n) => n);

const KEYS_OF_ONE_LIMITER = range(20_000)
  .map(String)
  .filter((key) => new SeededRandomValues(key).next(0) % 256 === 0);

/** Gives job `n` the key with the number `n % keys`. */
export function byKeys(keys: number, concurrency: number): WorkflowLimits<number> {
  return { perKey: { key: (n) => KEYS_OF_ONE_LIMITER[n % keys]!, concurrency } };
}

/** A job is in `active` from its first step until it has received the signal `go`. */
export function createLimiterSite(limits: WorkflowLimits<number>) {
  const clock = new FakeClock();
  const broker = new EmbeddedBroker({ clock });
  const store = memoryWorkflowStore();
  const active = new Set<number>();
  let maxActiveCount = 0;
  const runtimes: Runtime[] = [];
  const stop = async (kept = 0) => {
    await Promise.all([...runtimes.splice(kept).map((each) => each.drain()), clock.advanceBy(1_000)]);
  };
  onTestFinished(() => stop());
  /** @param kept how many of the oldest workers keep running */
  const deploy = async (release: Release, kept = 0, versions = [1]) => {
    await stop(kept);
    const runtime = await release.Runtime.start({
      transport: embedded({ broker }),
      clock,
      handlers: [],
      logger: consoleLogger({ level: 'silent' }),
    });
    runtimes.push(runtime);
    const definitions = versions.map((version) =>
      release.defineWorkflow({
        name: 'job',
        version,
        input: z.number(),
        limits,
        async run(flow, n) {
          await flow.step('open', () => {
            active.add(n);
            maxActiveCount = Math.max(maxActiveCount, active.size);
          });
          await flow.signal('go');
          await flow.step('close', () => active.delete(n));
        },
      }),
    );
    const job = definitions.at(-1)!;
    const ownStore = release === current ? store : storeOfRelease(release, store);
    const workflows = await release.Workflows.start({ runtime, store: ownStore, definitions });
    const forEach = (act: (n: number) => Promise<unknown>) => async (numbers: readonly number[]) => {
      await Promise.all(numbers.map(act));
      await clock.advanceBy(6_000);
    };
    return {
      start: forEach((n) => workflows.start(job, { id: `${n}`, input: n })),
      finish: forEach((n) => workflows.signal(job, `${n}`, 'go')),
    };
  };
  return { clock, store, active, maxActiveCount: () => maxActiveCount, deploy };
}
