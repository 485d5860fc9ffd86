// The time until a worker has opened its subscriptions on a distant broker, beside a bare client that opens them at once.
import { z } from 'zod';
import { WireClient } from '../../src/wire.js';
import { loadEntryPoint, onBothBuilds, type Build } from '../harness/builds.js';
import type { Benchmark, Variant } from '../harness/variant.js';
import { QUIET, prepareLink, serviceUrlOf } from './setup.js';

/** Waiting then outweighs CPU time. */
const EACH_WAY_MS = 25;
const FEW = 3;
const SOME = 24;
const MANY = 200;
const SUBSCRIPTION = 'start';

type Start = (names: readonly string[], serviceUrl: string) => Promise<{ close(): Promise<unknown> }>;

export const startBenchmark: Benchmark = {
  name: 'worker/start',
  processes: 1,
  rounds: 5,
  prepare: () => prepareLink(EACH_WAY_MS),
  variants: [
    variant(`${FEW} handlers`, FEW, handlers('this build')),
    ...onBothBuilds((build) => variant(`${SOME} handlers`, SOME, handlers(build), `${FEW} handlers`)),
    variant(`WireClient, ${MANY} topics`, MANY, startBareClient),
    variant(`${MANY} handlers`, MANY, handlers('this build'), `WireClient, ${MANY} topics`),
    variant(`${FEW} workflow types`, FEW, startWorkflows),
    variant(`${SOME} workflow types`, SOME, startWorkflows, `${FEW} workflow types`),
  ],
};

/** The warm-up creates the topics and subscriptions, which a deploy finds in place. */
function variant(name: string, count: number, start: Start, baseline?: string): Variant {
  const names = Array.from({ length: count }, (_, index) => `bench-start-${index}`);
  return {
    name,
    baseline,
    warmUpRounds: 1,
    measure: async () => {
      const startedMs = performance.now();
      const started = await start(names, serviceUrlOf(EACH_WAY_MS));
      const measurement = { 'ms/start': performance.now() - startedMs };
      await started.close();
      return measurement;
    },
  };
}

async function startBareClient(names: readonly string[], serviceUrl: string): ReturnType<Start> {
  const client = new WireClient({ serviceUrl });
  await Promise.all(
    names.map((name) => client.subscribe({ topics: [name], subscription: SUBSCRIPTION, type: 'shared' })),
  );
  return client;
}

function handlers(build: Build): Start {
  return async (names, serviceUrl) => {
    const { Runtime, defineHandler, success, topic } = await loadEntryPoint('index', build);
    const { wire } = await loadEntryPoint('wire', build);
    const define = (name: string) =>
      defineHandler({ name, source: topic(name), subscription: SUBSCRIPTION, handle: () => success() });
    return Runtime.start({ transport: wire({ serviceUrl }), handlers: names.map(define), logger: QUIET });
  };
}

async function startWorkflows(names: readonly string[], serviceUrl: string): ReturnType<Start> {
  const { Runtime } = await loadEntryPoint('index', 'this build');
  const { wire } = await loadEntryPoint('wire', 'this build');
  const { Workflows, defineWorkflow, memoryWorkflowStore } = await loadEntryPoint('workflow', 'this build');
  const runtime = await Runtime.start({ transport: wire({ serviceUrl }), handlers: [], logger: QUIET });
  const definitions = names.map((name) => defineWorkflow({ name, version: 1, input: z.null(), run: async () => {} }));
  await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions });
  return runtime;
}
