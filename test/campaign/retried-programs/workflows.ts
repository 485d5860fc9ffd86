// The workflows that interpret a program, before and after its fix, and the service that runs their remote steps.
import { defineHandler, poison, topic, type Delivery, type RuntimeOptions } from 'pulsework';
import {
  defineWorkflow,
  remoteStep,
  stepFailure,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
  type RunningStep,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { z } from 'zod';
import { withCleanup } from '../../support/workflow/fleet-tools.js';
import { statementsOf, type Block, type Program, type Statement, type Step } from './program.js';
import { Refused, type Call, type Provider } from './provider.js';

type Keys = readonly string[];
type Of<Kind extends Statement['kind']> = Statement & { readonly kind: Kind };

export interface PartInput {
  readonly body: Block;
  readonly needs: Keys;
}

export interface OrderResult {
  /** The payments that the order believes to stand. */
  readonly paid: Keys;
  readonly updateCount: number;
}

const CALLS = topic<Call>('calls');
const ATTEMPTS = { redelivery: { maxDeliveries: 2 } };

export function remoteHandlers(provider: Provider): RuntimeOptions['handlers'] {
  const handle = async (delivery: Delivery<Call>) => {
    try {
      return stepResult(delivery, await provider.perform(delivery.payload, remoteStep(delivery)!.idempotencyKey));
    } catch (error) {
      return stepFailure(delivery, error as Error, { retry: !(error instanceof Refused) });
    }
  };
  const publishes = [workflowEvents('order'), workflowEvents('part')];
  return [defineHandler({ name: 'calls', source: CALLS, subscription: 'calls', concurrency: 100, publishes, handle })];
}

export function definitionsOf(program: Program, provider: Provider, isFixed: boolean): WorkflowsOptions['definitions'] {
  const patches = {
    current: statementsOf(program.body).flatMap(({ kind, name }) => (isFixed && kind === 'patch' ? name : [])),
  };
  const common = { version: 1, patches, publishes: [CALLS], onStepExhausted: program.onStepExhausted };
  const order = defineWorkflow({
    ...common,
    name: 'order',
    input: z.null(),
    updates: { amend: { input: z.null(), result: z.number() } },
    async run(flow): Promise<OrderResult> {
      const interpreter = new Interpreter(flow, provider, isFixed);
      let updateCount = 0;
      flow.onUpdate('amend', async () => {
        await interpreter.step({ kind: 'work', name: 'amendment', ms: 300, isRemote: false }, []);
        return (updateCount += 1);
      });
      const paid = await interpreter.block(program.body, []);
      await flow.handlersFinished();
      return { paid, updateCount };
    },
  });
  const part = defineWorkflow({
    ...common,
    name: 'part',
    input: z.custom<PartInput>(),
    run: (flow, { body, needs }) => new Interpreter(flow, provider, isFixed).block(body, needs),
  });
  return [order, part];
}

/** Each method returns the keys of its payments. */
class Interpreter {
  readonly #flow: ExtendedFlow;
  readonly #provider: Provider;
  readonly #isFixed: boolean;

  constructor(flow: ExtendedFlow, provider: Provider, isFixed: boolean) {
    this.#flow = flow;
    this.#provider = provider;
    this.#isFixed = isFixed;
  }

  async block(block: Block, needs: Keys): Promise<Keys> {
    const paid: string[] = [];
    for (const statement of block) paid.push(...(await this.#statement(statement, [...needs, ...paid])));
    return paid;
  }

  async step(step: Step, needs: Keys): Promise<Keys> {
    const { kind, name, ms, isRemote } = step;
    const call = { name, ms, needs };
    const key = await (isRemote
      ? this.#flow.step(name, { topic: CALLS, input: call, result: z.string() }, this.#optionsOf(step))
      : this.#flow.step(name, (running) => this.#perform(call, running), this.#optionsOf(step)));
    return kind === 'pay' ? [key] : [];
  }

  async #statement(statement: Statement, needs: Keys): Promise<Keys> {
    if ('isRemote' in statement) return this.step(statement, needs);
    if ('body' in statement) return this.#enclose(statement, needs);
    if ('branches' in statement) return this.#parallel(statement, needs);
    if (statement.kind === 'map') return this.#map(statement, needs);
    if (statement.kind === 'fallback') return this.#fallback(statement, needs);
    const { kind, name, ms } = statement;
    if (kind === 'sleep') await this.#flow.sleep(name, ms);
    if (kind === 'signal') await this.#flow.signal(name);
    if (kind === 'bug' && !this.#isFixed) throw this.#flow.failure(name);
    if (kind === 'patch' && this.#isFixed && this.#flow.patched(name)) {
      await this.step({ kind: 'work', name, ms, isRemote: false }, needs);
    }
    return [];
  }

  async #enclose(
    { kind, name, body }: Of<'lock' | 'scope' | 'child' | 'compensated child'>,
    needs: Keys,
  ): Promise<Keys> {
    if (kind === 'scope') return this.#flow.scope(name, () => this.block(body, needs));
    if (kind === 'lock') {
      const lock = await this.#flow.step(name, (running) => this.#perform({ name, ms: 0, needs }, running));
      const unlock = () => this.#flow.step(`un${name}`, () => this.#provider.undo(lock), { onCancel: 'finish' });
      return withCleanup(this.block(body, [...needs, lock]), unlock);
    }
    const options = kind === 'child' ? {} : { compensate: () => this.#provider.undoAll(body) };
    return (await this.#flow.child('part', { body, needs }, options)) as Keys;
  }

  async #parallel({ kind, branches }: Of<'all' | 'settled'>, needs: Keys): Promise<Keys> {
    const work = branches.map((branch) => this.block(branch, needs));
    if (kind === 'settled') await Promise.allSettled(work);
    return (await this.#flow.all(work)).flat();
  }

  async #map({ name, items }: Of<'map'>, needs: Keys): Promise<Keys> {
    const keys = await this.#flow.map(name, items, (item, running) => this.#perform({ ...item, needs }, running), {
      ...this.#optionsOf(items[0]!),
      concurrency: 2,
    });
    return items[0]!.kind === 'pay' ? keys : [];
  }

  async #fallback({ name, first, second }: Of<'fallback'>, needs: Keys): Promise<Keys> {
    try {
      return await this.#flow.scope(name, async () => {
        await this.step(first, needs);
        throw this.#flow.failure(`${name} is sold out`);
      });
    } catch (error) {
      if (!(error as Error).message.includes('sold out')) throw error;
      return this.step(second, needs);
    }
  }

  #optionsOf({ kind }: Step) {
    return { ...ATTEMPTS, compensate: kind === 'pay' ? (key: string) => this.#provider.refund(key) : undefined };
  }

  #perform(call: Call, { idempotencyKey }: RunningStep) {
    return this.#provider.perform(call, idempotencyKey).catch((error: unknown) => {
      if (error instanceof Refused) return poison(error);
      throw error;
    });
  }
}
