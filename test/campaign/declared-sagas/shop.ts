// The workflows that interpret the programs, and the providers that they call.
import { defineHandler, poison, seconds, topic, type Clock, type Delivery } from 'pulsework';
import { memoryOutbox, type FleetRelease } from 'pulsework/testing';
import {
  defineWorkflow,
  memoryWorkflowStore,
  remoteStep,
  stepFailure,
  stepResult,
  workflowEvents,
  type ExtendedFlow,
  type ExtendedStep,
  type RunningStep,
} from 'pulsework/workflow';
import { z } from 'zod';
import { sleep } from '../../../src/core/base/async/waits.js';
import type { EffectStore } from '../../../src/ports/effect-store.js';
import { Ledger, type Request } from './ledger.js';
import { stepsOf, type Block, type Runs, type Statement, type Step } from './program.js';

export const WORKFLOW_TYPES = ['order', 'timed-order', 'part'] as const;
export const SIGNAL = 'approved';

export interface Input extends Pick<Request, 'orderId' | 'paidBy' | 'isOutsideSaga'> {
  readonly runs: Runs;
  /** The labels of the payments of the runs that have continued as new. */
  readonly carried: readonly string[];
}

class Declined extends Error {}

const requests = topic<Request>('requests');
const MAP_ITEMS = ['a', 'b', 'c'];

export class Shop {
  readonly ledger = new Ledger();
  /** Set once the fleet has started. */
  clock!: Clock;
  startMs = 0;
  readonly #onCommit = new WeakMap<object, () => void>();
  readonly #effects = this.#createEffectStore();

  release(): FleetRelease {
    const common = {
      version: 1,
      input: z.custom<Input>(),
      publishes: [requests],
      run: (flow: ExtendedFlow, input: Input) => this.#run(flow, input),
    };
    const definitions = [
      defineWorkflow({ ...common, name: 'order' }),
      defineWorkflow({ ...common, name: 'timed-order', timeoutMs: seconds(40) }),
      defineWorkflow({ ...common, name: 'part' }),
    ];
    const provider = defineHandler({
      name: 'provider',
      source: requests,
      subscription: 'provider',
      concurrency: 100,
      publishes: WORKFLOW_TYPES.map((type) => workflowEvents(type)),
      handle: (delivery: Delivery<Request>) =>
        this.#call(delivery.payload, remoteStep(delivery)!.idempotencyKey, undefined).then(
          (key) => stepResult(delivery, key),
          (error: unknown) => stepFailure(delivery, error as Error, { retry: !(error instanceof Declined) }),
        ),
    });
    const workflows = { store: memoryWorkflowStore(), definitions, scanIntervalMs: seconds(30) };
    return { handlers: [provider], workflows, status: false };
  }

  /** @returns the labels of the payments that the run means to keep */
  async #run(flow: ExtendedFlow, input: Input): Promise<readonly string[]> {
    const [block = [], ...runs] = input.runs;
    const carried = [...input.carried, ...(await this.#block(flow, block, input))];
    return runs.length === 0 ? carried : flow.continueAsNew({ ...input, runs, carried });
  }

  async #block(flow: ExtendedFlow, block: Block, input: Input): Promise<readonly string[]> {
    const paid: string[] = [];
    for (const statement of block) {
      paid.push(...(await this.#statement(flow, statement, { ...input, paidBy: [...input.paidBy, ...paid] })));
    }
    return paid;
  }

  async #statement(flow: ExtendedFlow, statement: Statement, input: Input): Promise<readonly string[]> {
    switch (statement.kind) {
      case 'step':
        return this.#step(flow, statement, input);
      case 'sleep':
        return flow.sleep(statement.name, statement.ms).then(() => []);
      case 'signal':
        return flow.signal(SIGNAL, { timeoutMs: statement.ms }).then(() => []);
      case 'all':
        return (await flow.all(statement.branches.map((branch) => this.#block(flow, branch, input)))).flat();
      case 'race': {
        const [first, second] = statement.branches.map((branch, side) =>
          flow.scope(`${statement.name}/${side}`, () => this.#block(flow, branch, input)),
        );
        return (await flow.race({ first: first!, second: second! })).value;
      }
      case 'scope':
        return flow
          .scope(statement.name, () => this.#block(flow, statement.body, input), { timeoutMs: statement.ms })
          .catch((error: unknown) => {
            if (statement.isCaught && (error as { code?: string }).code === 'WORKFLOW_TIMED_OUT') return [];
            throw error;
          });
      case 'child':
        return this.#child(flow, statement, input);
    }
  }

  async #child(
    flow: ExtendedFlow,
    child: Extract<Statement, { kind: 'child' }>,
    parent: Input,
  ): Promise<readonly string[]> {
    const { runs, compensate } = child;
    if (compensate === 'unnecessary') {
      await flow.child('part', { ...parent, runs, carried: [], paidBy: [], isOutsideSaga: true }, { compensate });
      return [];
    }
    const undo = (_: unknown, step: RunningStep) =>
      this.ledger.undoAll(parent.orderId, runs.flatMap(stepsOf), step.idempotencyKey);
    const options = compensate === 'function' ? { compensate: undo } : {};
    return (await flow.child('part', { ...parent, runs, carried: [] }, options)) as readonly string[];
  }

  async #step(flow: ExtendedFlow, step: Step, { orderId, paidBy, isOutsideSaga }: Input): Promise<readonly string[]> {
    const { name, work, route } = step;
    const request = { orderId, step, label: name, paidBy, isOutsideSaga };
    const refund = (key: unknown, { idempotencyKey }: RunningStep) => this.ledger.refund(String(key), idempotencyKey);
    const compensate = (
      { payment: refund, mail: 'unnecessary', shipment: 'impossible', undeclared: undefined } as const
    )[work];
    const labelOf = (item: string) => `${name}/${item}`;
    if (route === 'map') {
      const run = (item: string, context: ExtendedStep) => this.#attempt({ ...request, label: labelOf(item) }, context);
      await flow.map(name, MAP_ITEMS, run, { concurrency: 2, compensate });
    } else if (route === 'remote') await flow.step(name, { topic: requests, input: request }, { compensate });
    else if (route === 'local') await flow.step(name, (context) => this.#attempt(request, context), { compensate });
    else await flow.step(name, (context) => this.#transact(request, context), { compensate, effects: this.#effects });
    if (work !== 'payment') return [];
    return route === 'map' ? MAP_ITEMS.map(labelOf) : [name];
  }

  /** Follows the guide: it looks for an earlier attempt, and starts nothing for a stopped order. */
  async #attempt(request: Request, context: ExtendedStep) {
    const { idempotencyKey, isRollbackPending } = context;
    const canAsk = this.#troubleOf(request) !== 'is down';
    if (isRollbackPending && canAsk && !this.ledger.effects.has(idempotencyKey)) return poison('the order was stopped');
    try {
      return await this.#call(request, idempotencyKey, request.step.usesSignal ? context.signal : undefined);
    } catch (error) {
      if (error instanceof Declined) return poison(error);
      throw error;
    }
  }

  async #call(request: Request, key: string, signal: AbortSignal | undefined): Promise<string> {
    signal?.throwIfAborted();
    const trouble = this.#troubleOf(request);
    if (trouble === 'is down') throw new Error('connection refused');
    if (trouble === 'declines') throw new Declined('declined');
    this.ledger.add(key, request);
    await sleep(this.clock, request.step.durationMs, signal);
    signal?.throwIfAborted();
    if (trouble === 'loses answers') throw new Error('socket hang up');
    this.ledger.effects.get(key)!.isAnswered = true;
    return key;
  }

  async #transact(request: Request, { idempotencyKey: key, tx }: RunningStep & { readonly tx: object }) {
    const trouble = this.#troubleOf(request);
    if (trouble === 'declines') return poison('declined');
    await sleep(this.clock, request.step.durationMs);
    if (trouble !== undefined) throw new Error('deadlock');
    this.#onCommit.set(tx, () => {
      this.ledger.add(key, request);
      this.ledger.effects.get(key)!.isAnswered = true;
    });
    return key;
  }

  #troubleOf({ step }: Request): Step['trouble'] {
    return this.clock.now() - this.startMs < step.troubleMs ? step.trouble : undefined;
  }

  /** A transactional step reaches the ledger only with its commit. */
  #createEffectStore(): EffectStore<object> {
    const store = memoryOutbox().effects();
    return {
      name: store.name,
      open: () => store.open(),
      begin: async (key, times) => {
        const answer = await store.begin(key, times);
        if (answer.kind !== 'begun') return answer;
        const { transaction } = answer;
        const commit: typeof transaction.commit = async (...args) => {
          await transaction.commit(...args);
          this.#onCommit.get(transaction.tx)?.();
        };
        return { kind: 'begun', transaction: { ...transaction, commit } };
      },
    };
  }
}
