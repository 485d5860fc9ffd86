// Runs a generated program as a workflow. Each part returns the charges that the code after it relies on.
import type { ExtendedFlow, RunningStep, WorkflowsOptions } from 'pulsework/workflow';
import { z } from 'zod';
import type { Package } from '../../support/workflow/released-package.js';
import type { Ledger } from './ledger.js';
import type { Leaf, Part } from './program.js';

export type Build = Pick<Package, 'Runtime' | 'Workflows' | 'WorkflowClient' | 'defineWorkflow' | 'poison' | 'topic'>;
type Charges = readonly string[];
type PartOf<Kind extends Part['kind']> = Extract<Part, { kind: Kind }>;

export interface Deployment {
  readonly build: Build;
  readonly isFixed: boolean;
  readonly ledger: Ledger;
  readonly pause: (ms: number) => Promise<void>;
  readonly onStepExhausted?: 'fail' | undefined;
}

const Child = z.object({ body: z.json() });

export function defineProgram(body: Part, deployment: Deployment): WorkflowsOptions['definitions'] {
  const { defineWorkflow, topic } = deployment.build;
  const common = { version: 1, publishes: [topic('news')], onStepExhausted: deployment.onStepExhausted };
  return [
    defineWorkflow({
      ...common,
      name: 'order',
      input: z.null(),
      run(flow) {
        flow.query('id', () => flow.id);
        return new Interpreter(flow, deployment).run(body, []);
      },
    }),
    defineWorkflow({
      ...common,
      name: 'part',
      input: Child,
      run: (flow, input) => new Interpreter(flow, deployment).run(input.body as Part, []),
    }),
  ];
}

/** `instanceof` does not work across releases. */
export function codeOf(error: unknown): string | undefined {
  return (error as { code?: string }).code;
}

type Flow = Pick<ExtendedFlow, 'step' | 'sleep' | 'signal' | 'publish' | 'all' | 'race' | 'scope' | 'child'>;

class Interpreter {
  readonly #flow: Flow;
  readonly #deployment: Deployment;
  /** The charges of code that has swallowed its scope's cancellation. A first run would then work and refund too. */
  readonly #chargesOfCancelledCode = new Set<string>();

  constructor(flow: Flow, deployment: Deployment) {
    this.#flow = flow;
    this.#deployment = deployment;
  }

  /** @param held the charges that the code before this part has returned */
  async run(part: Part, held: Charges): Promise<Charges> {
    if (!('parts' in part || 'body' in part)) return this.#runLeaf(part, held);
    const flow = this.#flow;
    switch (part.kind) {
      case 'fallback':
      case 'rethrow':
      case 'finally':
        return this.#handle(part, held);
      case 'sequence':
        return this.#runInOrder(part.parts, held);
      case 'all':
        return (await flow.all(part.parts.map((each) => this.run(each, held)))).flat();
      case 'race':
        return this.#race(part.name, part.parts, held);
      case 'scope': {
        const timeoutMs = part.timeoutSeconds && 1_000 * part.timeoutSeconds;
        return flow.scope(part.name, () => this.run(part.body, held), { timeoutMs });
      }
      case 'child': {
        const compensate = (charges: unknown, step: RunningStep) => this.#refund(charges as Charges, step);
        return (await flow.child('part', { body: part.body }, { compensate })) as Charges;
      }
    }
  }

  async #runLeaf(part: Leaf, held: Charges): Promise<Charges> {
    const flow = this.#flow;
    const { isFixed } = this.#deployment;
    switch (part.kind) {
      case 'pay':
        return flow.step(part.name, (step) => this.#call(part, step, held), {
          compensate: (charges, step) => this.#refund(charges, step),
          onCancel: 'rerun',
        });
      case 'work':
        await flow.step(part.name, (step) => this.#call(part, step, held));
        return [];
      case 'optional':
        return this.run({ kind: 'work', name: part.name, seconds: 1, failsOn: [1] }, held).catch((error: unknown) => {
          if (isFixed && codeOf(error) === 'WORKFLOW_STEP_FAILED') return [];
          throw error;
        });
      case 'bug':
      case 'refusal':
        if (part.kind === 'refusal' || !isFixed) throw new Error(part.kind);
        return [];
      case 'sleep':
        await flow.sleep(part.name, 1_000 * part.seconds);
        return [];
      case 'signal':
        await flow.signal('go', { timeoutMs: 1_000 * part.seconds });
        return [];
      case 'publish':
        await flow.publish('news', held);
        return [];
    }
  }

  /** A handler may clean up in a scope that is about to be compensated, so it relies on no charge. */
  async #handle({ kind, body, handler }: PartOf<'fallback' | 'rethrow' | 'finally'>, held: Charges): Promise<Charges> {
    try {
      return await this.run(body, held);
    } catch (error) {
      if (codeOf(error) === 'WORKFLOW_SCOPE_CANCELLED') {
        for (const charge of held) this.#chargesOfCancelledCode.add(charge);
      }
      if (kind === 'fallback') return await this.run(handler, []);
      if (kind === 'rethrow') await this.run(handler, []);
      throw error;
    } finally {
      if (kind === 'finally') await this.run(handler, []);
    }
  }

  async #runInOrder(parts: readonly Part[], held: Charges): Promise<Charges> {
    const charges: string[] = [];
    for (const part of parts) {
      charges.push(...(await this.run(part, [...held, ...charges])));
      this.#deployment.ledger.reach(JSON.stringify([parts, parts.indexOf(part)]), [...held, ...charges]);
    }
    return charges;
  }

  async #race(name: string, parts: readonly Part[], held: Charges): Promise<Charges> {
    const scopes = parts.map((part, index) => this.#flow.scope(`${name}/${index}`, () => this.run(part, held)));
    const { value } = await this.#flow.race(Object.fromEntries(scopes.entries()));
    return value;
  }

  async #call({ kind, name, seconds, failsOn }: PartOf<'pay' | 'work'>, step: RunningStep, held: Charges) {
    const { ledger, pause, build } = this.#deployment;
    const needed = held.filter((charge) => !this.#chargesOfCancelledCode.has(charge));
    if (kind === 'work') ledger.startWork(name, step.idempotencyKey, needed);
    if (seconds > 0) await pause(1_000 * seconds);
    const id = ledger.call(name, step.idempotencyKey, failsOn);
    return id === undefined ? build.poison('declined') : [id];
  }

  async #refund(charges: Charges, { idempotencyKey }: RunningStep): Promise<void> {
    for (const charge of charges) this.#deployment.ledger.refund(charge, idempotencyKey);
    await this.#deployment.pause(1_000);
  }
}
