// The chain of steps, started by a message on Pulsar. Pulsework has a trigger, and DBOS has a hand-written loop on
// `WireClient`. No caller reads the stored result of such a workflow, so a call ends when the workflow's code does.
import { randomUUID } from 'node:crypto';
import { z } from 'zod';
import { WireClient, type WireConsumer } from '../../src/wire.js';
import { loadEntryPoint, type Build } from '../harness/builds.js';
import { requiredVariable } from '../wire/wire-broker.js';
import { newTopic } from '../wire/wire-load.js';
import { ChainInput, connect, launchDbos, runDbosSteps } from './chain-engines.js';
import { countOf, step, type Engine } from './chain.js';

const Start = z.object({ id: z.string(), chain: ChainInput });
type Start = z.infer<typeof Start>;

/** The callers, which publish a message and wait for the end of its workflow. */
class Callers {
  readonly topicName = newTopic();
  readonly client = new WireClient({ serviceUrl: requiredVariable('PULSEWORK_BENCH_URL') });
  readonly #waiting = new Map<string, (result: number) => void>();

  async toEngine(): Promise<Engine> {
    const publisher = await this.client.publisher(this.topicName, { batching: false });
    return async (chain) => {
      const id = randomUUID();
      const result = new Promise<number>((resolve) => this.#waiting.set(id, resolve));
      await publisher.publish({ key: id, payload: Buffer.from(JSON.stringify({ id, chain })), properties: {} });
      return result;
    };
  }

  answer(id: string, result: number): void {
    this.#waiting.get(id)?.(result);
    this.#waiting.delete(id);
  }
}

/** @param name names both the schema and the workflow */
export async function startTriggeredPulsework(name: string, build: Build): Promise<Engine> {
  const { topic } = await loadEntryPoint('index', build);
  const { Workflows, defineWorkflow, startOn } = await loadEntryPoint('workflow', build);
  const callers = new Callers();
  const definition = defineWorkflow({
    name,
    version: 1,
    input: Start,
    triggers: [startOn(topic(callers.topicName, { payload: Start }), { id: ({ payload }) => payload.id })],
    async run(flow, { id, chain }): Promise<number> {
      let sum = 0;
      for (let n = 0; n < chain.steps; n++) sum += countOf(await flow.step('one', () => step(chain)));
      callers.answer(id, sum);
      return sum;
    },
  });
  await Workflows.start({ ...(await connect(name, build)), definitions: [definition] });
  return callers.toEngine();
}

export async function startTriggeredDbos(schema: string): Promise<Engine> {
  const { DBOS } = await import('@dbos-inc/dbos-sdk');
  const callers = new Callers();
  const run = async ({ id, chain }: Start): Promise<number> => {
    const sum = await runDbosSteps(DBOS, chain);
    callers.answer(id, sum);
    return sum;
  };
  const workflow = DBOS.registerWorkflow(run, { name: 'chain' });
  await launchDbos(DBOS, schema);
  const consumer = await callers.client.subscribe({ topics: [callers.topicName], subscription: 'dbos' });
  void startForEachMessage(consumer, (start) => DBOS.startWorkflow(workflow, { workflowID: start.id })(start));
  return callers.toEngine();
}

/** Acknowledges each message once its workflow is stored, as a trigger does. A failure ends the process. */
async function startForEachMessage(consumer: WireConsumer, start: (message: Start) => Promise<unknown>): Promise<void> {
  const { signal } = new AbortController();
  for (;;) {
    const message = await consumer.receive(signal);
    if (!message?.payload) throw new Error('the subscription ended');
    const started = start(Start.parse(JSON.parse(Buffer.from(message.payload).toString())));
    void started.then(() => consumer.acknowledge([message.id]));
  }
}
