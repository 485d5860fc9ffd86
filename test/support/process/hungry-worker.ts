// A worker that uses up its CPU or memory in the way that its argument names. It logs to standard output.
import { writeSync } from 'node:fs';
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { consoleLogger, defineHandler, hours, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

const CONTAINER_MIB = 512;
// A test cannot create a control group.
process.constrainedMemory = () => CONTAINER_MIB * 2 ** 20;

setFlagsFromString('--expose-gc');
const collectGarbage = runInNewContext('gc') as () => void;

const [scenario = ''] = process.argv.slice(2);
let hasLogged = false;
const isUnreported = (): boolean => !hasLogged;
const forever = (): Promise<never> => new Promise(() => undefined);
const rows = () => Array.from({ length: 10_000 }, (_, id) => ({ id, name: `product number ${id}` }));

const heldArrays: number[][] = [];

/** Frees the previous array, and moves a new one to the old generation. */
function holdOnly(mib: number): void {
  heldArrays.length = 0;
  heldArrays.push(new Array<number>((mib * 2 ** 20) / Float64Array.BYTES_PER_ELEMENT).fill(0));
  collectGarbage();
}

const programs: Record<string, (flow: ExtendedFlow) => Promise<unknown>> = {
  async race(flow) {
    const entries = { answer: flow.signal('answer'), late: flow.sleep('late', 1) };
    for (;;) await flow.race(entries);
  },
  async await(flow) {
    const late = flow.sleep('late', 1);
    for (;;) await late;
  },
  async finite(flow) {
    while (isUnreported()) flow.now();
  },
  async regrowth(flow) {
    for (const mib of [30, 0, 30]) {
      holdOnly(mib);
      for (let count = 0; count < 200; count++) flow.now();
    }
  },
  async histories(flow) {
    const loaded = await flow.step('load', rows);
    await flow.step('send', forever);
    return loaded.length;
  },
  async healthy(flow) {
    for (let count = 0; count < 300; count++) flow.uuid();
    await flow.step('count', () => rows().length);
  },
};

const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: (flow) => programs[scenario]!(flow) });
const uploads = topic<string>('uploads');
const resize = defineHandler({ name: 'resize', source: uploads, subscription: 'resize', handle: forever });
const mails = topic<{ html: string }>('mails');
const unsentMails: unknown[] = [];
const send = defineHandler({
  name: 'send',
  source: mails,
  subscription: 'send',
  concurrency: 2_000,
  handle({ payload }) {
    unsentMails.push(payload);
    return forever();
  },
});
const write = (line: string): void => {
  hasLogged = true;
  // The determinism guard must not take a logger's call for the workflow's.
  Date.now();
  writeSync(1, `${line}\n`);
};
const { runtime, workflows } = await startApplication(
  {
    logger: consoleLogger({ level: 'warn', write }),
    handlers: [resize, send],
    // A busy machine stretches a loop in real time, and the worker warns if it lasts for a quarter of the lease.
    workflows: { store: memoryWorkflowStore(), definitions: [job], determinismGuard: 'block', leaseMs: hours(1) },
  },
  embedded(),
);

if (scenario === 'container') {
  for (let count = 0; count < 10; count++) await runtime.publisher(uploads).publish('x'.repeat(998));
  while (runtime.health()[0]?.running !== 10) await new Promise(setImmediate);
  const images: Buffer[] = [];
  while (isUnreported() && images.push(Buffer.alloc(2 ** 20, 1)) < CONTAINER_MIB) await new Promise(setImmediate);
} else if (scenario === 'pages') {
  // Only two strings of this size fit into a page of the heap.
  const html = 'x'.repeat(90_000);
  while (isUnreported()) {
    await runtime.publisher(mails).publish({ html });
    await new Promise(setImmediate);
  }
} else {
  const count = scenario === 'histories' || scenario === 'healthy' ? 200 : 1;
  const results: Promise<unknown>[] = [];
  for (let index = 0; index < count; index++) {
    results.push((await workflows!.start(job, { id: `order ${index}`, input: null })).result());
    await new Promise(setImmediate);
  }
  await Promise.all(results);
}
process.exit(0);
