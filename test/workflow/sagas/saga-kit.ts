// Runs one order against providers that recognise a repeated idempotency key, and may lose their answers.
import { hours, poison, seconds } from 'pulsework';
import { replayHistory } from 'pulsework/testing';
import {
  defineWorkflow,
  type ExtendedFlow,
  type ExtendedStep,
  type WorkflowOptions,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

type Definitions = WorkflowsOptions['definitions'];
type KeyedStep = Pick<ExtendedStep, 'idempotencyKey'>;

export class Shop {
  /** The services that do their work, but lose their answers. */
  readonly silent = new Set<string>();
  /** The services that answer that they have done nothing. */
  readonly declining = new Set<string>();
  /** The service of each call. */
  readonly calls: string[] = [];
  readonly #serviceByKey = new Map<string, string>();

  get effects(): readonly string[] {
    return [...this.#serviceByKey.values()];
  }

  callsOf(service: string): number {
    return this.calls.filter((each) => each === service).length;
  }

  keyOf(service: string): string | undefined {
    return [...this.#serviceByKey].find(([, each]) => each === service)?.[0];
  }

  call(service: string): (step: KeyedStep) => string {
    return ({ idempotencyKey }) => {
      this.calls.push(service);
      if (this.declining.has(service)) return poison('declined') as never;
      this.#serviceByKey.set(idempotencyKey, service);
      if (this.silent.has(service)) throw new Error('connection reset');
      return service;
    };
  }

  undo(service: string): { readonly compensate: (done: unknown, step: KeyedStep) => string } {
    return { compensate: (_, step) => this.call(`undo ${service}`)(step) };
  }

  /** A step with `compensate`, and no other option. */
  book(flow: ExtendedFlow, service: string): Promise<string> {
    return flow.step(service, this.call(service), this.undo(service));
  }
}

export function workflow(
  name: string,
  run: (flow: ExtendedFlow, input: unknown) => Promise<unknown>,
  options: Pick<WorkflowOptions, 'timeoutMs' | 'graceMs' | 'limits' | 'onStepExhausted' | 'outage' | 'idReuse'> = {},
) {
  return defineWorkflow({ name, version: 1, input: z.unknown(), run, ...options });
}

/** Starts the order `A`, and runs it for five seconds. */
export async function startOrder(order: ReturnType<typeof workflow>, ...others: Definitions) {
  const fleet = await startFleet(running(order, ...others), { workers: 1 });
  await fleet.workflows.start(order, { id: 'A', input: null });
  await fleet.advanceBy(seconds(5));
  const handle = () => fleet.workflows.handle('order', 'A');
  return {
    fleet,
    handle,
    statusAfter: async (waitMs: number = hours(2)) => {
      await fleet.advanceBy(waitMs);
      return (await handle().describe())?.status;
    },
    question: async () => (await handle().describe())?.error?.message,
    format: async () => {
      const { journal } = await handle().history();
      return Math.max(...journal.map((entry) => (entry.kind === 'command' ? (entry.format ?? 0) : 0)));
    },
    replay: async () => replayHistory(order, await handle().history()),
  };
}
