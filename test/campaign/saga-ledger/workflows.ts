// The workflows that interpret a story's programs. They set neither `onCancel` nor `onExhausted`, nor a retry policy.
// Each block returns the ids of its effects, so the result of an order lists the effects that it means to keep.
import { seconds } from 'pulsework';
import type { ExtendedFlow, RunningStep, WorkflowsOptions } from 'pulsework/workflow';
import { z } from 'zod';
import type { Process } from './fleet.js';
import { CHARGES, REFUNDS, type RemoteRequest } from './payment-service.js';
import { Declined, type Caller, type Provider, type Request } from './provider.js';
import {
  CHILD_TYPE,
  type Block,
  type Charge,
  type Child,
  type Runs,
  type Scope,
  type Ship,
  type Statement,
} from './story.js';

export type EffectIds = readonly string[];

export interface SagaInput {
  readonly orderId: string;
  readonly runs: Runs;
  /** The payments of the runs that have continued as new. Their compensations are gone. */
  readonly carried: EffectIds;
  /** The ancestors' payments whose rollback a failure of this run causes. */
  readonly paidAbove: EffectIds;
  /** Whether the workflow's own definition has `graceMs`. */
  readonly hasGracePeriod?: boolean | undefined;
  /** Set for a child without `compensate` that its parent awaits only until a `graceMs` is over. */
  readonly mayBeAbandoned?: boolean | undefined;
}

/** The blocks that enclose a statement. */
interface Enclosure {
  /** The payments of this run that come before the statement. */
  readonly paidHere: EffectIds;
  /** Those of its ancestors. Empty where the run catches a failure, because a run that completes has accepted the loss. */
  readonly paidAbove: EffectIds;
  readonly hasGracePeriod: boolean;
}

const MAP_ITEMS = ['a', 'b', 'c'];

export function sagaDefinitions(process: Process, provider: Provider): WorkflowsOptions['definitions'] {
  const { release } = process;
  const common = {
    version: 1,
    input: z.custom<SagaInput>(),
    publishes: [release.topic(CHARGES), release.topic(REFUNDS)],
    run: (flow: ExtendedFlow, input: SagaInput) => new SagaRun(process, provider, flow, input).run(),
  };
  return [
    release.defineWorkflow({ ...common, name: 'order' }),
    release.defineWorkflow({ ...common, name: 'timed-order', timeoutMs: seconds(25) }),
    release.defineWorkflow({ ...common, name: 'timed-order-with-grace', timeoutMs: seconds(15), graceMs: seconds(10) }),
    release.defineWorkflow({ ...common, name: CHILD_TYPE }),
  ];
}

const codeOf = (error: unknown): unknown => (error as { readonly code?: unknown }).code;

class SagaRun {
  readonly #process: Process;
  readonly #provider: Provider;
  readonly #flow: ExtendedFlow;
  readonly #input: SagaInput;

  constructor(process: Process, provider: Provider, flow: ExtendedFlow, input: SagaInput) {
    this.#process = process;
    this.#provider = provider;
    this.#flow = flow;
    this.#input = input;
  }

  async run(): Promise<EffectIds> {
    const [block = [], ...runs] = this.#input.runs;
    const { hasGracePeriod = false } = this.#input;
    const own = await this.#block(block, { paidHere: [], paidAbove: this.#input.paidAbove, hasGracePeriod });
    const carried = [...this.#input.carried, ...own];
    return runs.length === 0 ? carried : this.#flow.continueAsNew({ ...this.#input, runs, carried });
  }

  async #block(block: Block, enclosure: Enclosure): Promise<EffectIds> {
    const own: string[] = [];
    for (const statement of block) {
      own.push(...(await this.#statement(statement, { ...enclosure, paidHere: [...enclosure.paidHere, ...own] })));
    }
    return own;
  }

  async #statement(statement: Statement, enclosure: Enclosure): Promise<EffectIds> {
    switch (statement.kind) {
      case 'charge':
        return this.#charge(statement);
      case 'ship':
        await this.#ship(statement, enclosure);
        return [statement.name];
      case 'sleep':
        await this.#flow.sleep(statement.name, statement.ms);
        return [];
      case 'fail':
        throw new Error('sold out');
      case 'parallel':
        return (await this.#flow.all(statement.branches.map((branch) => this.#block(branch, enclosure)))).flat();
      case 'scope':
        return this.#scope(statement, enclosure);
      case 'child':
        return this.#child(statement, enclosure);
    }
  }

  async #charge(charge: Charge): Promise<EffectIds> {
    const { name, route, timeoutMs } = charge;
    const request = this.#request(name, charge.answers);
    const refundRequest = this.#request(name, charge.refundAnswers);
    if (route === 'remote' || route === 'throwing remote') {
      return [await this.#chargeRemotely(charge, request, refundRequest)];
    }

    const pay = (step: RunningStep) => this.#call(charge, step, (caller) => this.#provider.charge(request, caller));
    const compensate = (paymentId: string, step: RunningStep): Promise<void> => {
      this.#provider.ledger.checkNothingShippedFor(paymentId);
      return this.#provider.refund(refundRequest, [paymentId], this.#caller(step));
    };
    if (route === 'local') return [await this.#flow.step(name, pay, { compensate, timeoutMs })];
    return this.#flow.map(name, MAP_ITEMS, (_, step) => pay(step), { compensate, timeoutMs, concurrency: 2 });
  }

  #chargeRemotely({ name, route, timeoutMs }: Charge, request: Request, refundRequest: Request): Promise<string> {
    const { release } = this.#process;
    const throws = route === 'throwing remote';
    const compensate = {
      topic: release.topic<RemoteRequest>(REFUNDS),
      input: (paymentId: string) => ({ request: refundRequest, throws, paymentId }),
    };
    const remote = { topic: release.topic<RemoteRequest>(CHARGES), input: { request, throws }, result: z.string() };
    return this.#flow.step(name, remote, { compensate, timeoutMs });
  }

  async #ship(ship: Ship, enclosure: Enclosure): Promise<void> {
    const request = this.#request(ship.name, ship.answers);
    const paidBy = ship.isCaught ? enclosure.paidHere : [...enclosure.paidAbove, ...enclosure.paidHere];
    const send = (caller: Caller) => this.#provider.ship(request, paidBy, caller);
    try {
      await this.#flow.step(ship.name, (step) => this.#call(ship, step, send));
    } catch (error) {
      if (codeOf(error) !== 'WORKFLOW_STEP_FAILED') throw error;
      this.#provider.ledger.noteFailedShipStep(ship.name);
      if (!ship.isCaught) throw error;
    }
  }

  async #scope({ name, body, isCaught, timeoutMs, graceMs, raceMs }: Scope, enclosure: Enclosure): Promise<EffectIds> {
    const hasGracePeriod = enclosure.hasGracePeriod || graceMs !== undefined;
    const inner = { ...enclosure, paidAbove: isCaught ? [] : enclosure.paidAbove, hasGracePeriod };
    const work = this.#flow.scope(name, () => this.#block(body, inner), { timeoutMs, graceMs });
    try {
      if (raceMs !== undefined) await this.#flow.race({ work, timer: this.#flow.sleep(`${name} timer`, raceMs) });
      return await work;
    } catch (error) {
      const isOwnFailure = codeOf(error) !== 'WORKFLOW_CANCELLED';
      if (!isCaught || !isOwnFailure) throw error;
      // An enclosing scope can reject the race first. The code may only go on once this scope has its outcome.
      return work.then(undefined, () => []);
    }
  }

  async #child({ runs, isCompensated }: Child, enclosure: Enclosure): Promise<EffectIds> {
    const { orderId } = this.#input;
    const mayBeAbandoned = enclosure.hasGracePeriod && !isCompensated;
    const input: SagaInput = {
      orderId,
      runs,
      carried: [],
      paidAbove: [...enclosure.paidAbove, ...enclosure.paidHere],
      mayBeAbandoned,
    };
    const compensate = (effectIds: unknown, step: RunningStep): Promise<void> =>
      this.#provider.refund(this.#request(CHILD_TYPE, {}), effectIds as EffectIds, this.#caller(step));
    return (await this.#flow.child(CHILD_TYPE, input, isCompensated ? { compensate } : {})) as EffectIds;
  }

  /** The function of a local step. */
  async #call<T>({ onAbort }: Charge | Ship, step: RunningStep, send: (caller: Caller) => Promise<T>) {
    const caller = this.#caller(step);
    try {
      return await send(onAbort === 'ignore' ? { ...caller, signal: undefined } : caller);
    } catch (error) {
      if (error instanceof Declined) return this.#process.release.poison(error);
      if (onAbort === 'return' && step.signal.aborted) return 'aborted';
      throw error;
    }
  }

  #caller({ idempotencyKey, signal }: RunningStep): Caller {
    return { idempotencyKey, signal, clock: this.#process.clock };
  }

  #request(step: string, answers: Request['answers']): Request {
    return { orderId: this.#input.orderId, step, answers };
  }
}
