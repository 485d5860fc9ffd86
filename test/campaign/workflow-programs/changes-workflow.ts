// The code of a changing workflow, and the ledger of what it has seen and done. Each execution keeps the deploy under
// which it began, like a worker during a rolling deploy.
import { poison } from 'pulsework';
import type { FakeClock } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { codeOf } from '../../support/workflow/ledger-workflow.js';
import type { ChangesProgram, Line } from './changes-program.js';

type Facts = Record<string, unknown>;

export interface Outcome {
  readonly facts: Facts;
  readonly signals: readonly number[];
  readonly updates: readonly number[];
}

export class ChangesLedger {
  deploy = 0;
  hasFix = false;
  /** The first value of each fact that has left the workflow, through a step or an answer. */
  readonly facts: Facts = {};
  readonly contradictions: string[] = [];
  /** How often each effect exists, after compensations. */
  readonly effects = new Map<string, number>();
  readonly #calls = new Map<string, number>();

  /** Returns how often it has been called with this name. */
  count(name: string): number {
    this.#calls.set(name, (this.#calls.get(name) ?? 0) + 1);
    return this.#calls.get(name)!;
  }

  add(effect: string, change = 1): void {
    this.effects.set(effect, (this.effects.get(effect) ?? 0) + change);
  }

  expose(facts: Facts): void {
    for (const [name, value] of Object.entries(facts)) {
      if ((this.facts[name] ??= value) !== value) this.contradictions.push(name);
    }
  }
}

class Money {
  constructor(readonly reference: number) {}
}

function isPatchedIn(deploy: number, { id, change }: Extract<Line, { kind: 'patch' }>, flow: ExtendedFlow): boolean {
  const asks = { initial: deploy === 0, step: deploy > 0, price: deploy > 0 }[change];
  return asks ? flow.patched(id) : change === 'initial';
}

export function changingWorkflows(program: ChangesProgram, ledger: ChangesLedger, clock: FakeClock) {
  const reference = z.number().default(() => ledger.count('default'));
  const payload = z.object({ n: z.number(), reference });
  const work = (effect: string, failures = 0) =>
    ledger.count(effect) <= failures ? poison('down') : ledger.add(effect);
  const payout = defineWorkflow({
    name: 'payout',
    version: 1,
    input: z.null(),
    run: (flow) => flow.step('pay', () => work('invoice')),
  });
  const pager = defineWorkflow({
    name: 'pager',
    version: 1,
    input: z.object({ id: z.string(), token: z.string(), failures: z.number(), page: z.number() }),
    result: z.object({ pages: z.string().transform(Number) }),
    async run(flow, input) {
      await flow.step('send', () =>
        work(`child page ${input.id}/${input.page}`, input.page === 2 ? input.failures : 0),
      );
      await flow.sleep('pause', 100);
      return input.page === 2 ? { pages: '2' } : flow.continueAsNew({ ...input, page: 2 });
    },
  });

  async function runLine(
    flow: ExtendedFlow,
    line: Line,
    facts: Facts,
    deploy: number,
    signals: number[],
  ): Promise<unknown> {
    const { id } = line;
    const step = (name: string, { isUndoable = false, isSlow = false, failures = 0 } = {}) =>
      flow.step(
        program.sharesNames ? 'report' : name,
        async () => {
          if (isSlow) await new Promise<void>((resolve) => void clock.setTimer(250, resolve));
          const failure = work(`step ${name}`, failures);
          if (failure === undefined) ledger.expose(facts);
          return failure ?? name;
        },
        { compensate: isUndoable ? () => ledger.add(`step ${name}`, -1) : undefined },
      );
    const catchFailures = async ({ tries, reaction }: Extract<Line, { kind: 'caught' }>) => {
      const ends = await Promise.allSettled(tries.map((each, at) => step(`try ${id}/${at}`, each)));
      const failure = ends.find((end) => end.status === 'rejected');
      const error = failure?.reason as Error | undefined;
      // A cancellation is not a failure of the step.
      for (const end of ends) {
        if (end.status === 'rejected' && codeOf(end.reason) !== 'WORKFLOW_STEP_FAILED') throw end.reason;
      }
      if (error !== undefined && reaction === 'rethrow') {
        await flow.step(program.sharesNames ? 'report' : 'alert', () => ledger.add('report failed'));
        throw error;
      }
      for (const [at, { status }] of ends.entries()) facts[`try ${id}/${at}`] = status;
      return error !== undefined && reaction === 'fallback' ? step(`fallback ${id}`) : undefined;
    };
    const applyPatch = (patch: Extract<Line, { kind: 'patch' }>) => {
      const isPatched = (facts[`patch ${id}`] = isPatchedIn(deploy, patch, flow));
      return isPatched && patch.change === 'step' ? step(`added ${id}`) : undefined;
    };
    switch (line.kind) {
      case 'step':
        return (facts[`result ${id}`] = await step(id, line));
      case 'caught':
        return catchFailures(line);
      case 'uuid':
        return (facts[`uuid ${id}`] = flow.uuid());
      case 'sleep':
        return flow.sleep(id, 300);
      case 'publish':
        return flow.publish(program.sharesNames ? 'reports' : 'out', `publish ${id}`);
      case 'signal': {
        const received = payload.parse(await flow.signal('go'));
        signals.push(received.n);
        return (facts[`signal default ${received.n}`] = received.reference);
      }
      case 'child': {
        const { pages } = await flow.child(pager, { id, token: flow.uuid(), failures: line.failures, page: 1 });
        return (facts[`child result ${id}`] = pages);
      }
      case 'bug':
        if (ledger.hasFix && flow.patched('fix')) return undefined;
        throw new TypeError('a bug');
      case 'detour': {
        const arm = await flow.step(`probe ${id}`, () => ledger.count(`probe ${id}`) % 2, {
          compensate: () => undefined,
        });
        await flow.step(`arm ${id}/${arm}`, () => work(`arm ${id}/${arm}`));
        return step(`join ${id}`);
      }
      case 'patch':
        return applyPatch(line);
    }
  }

  async function runLanes(flow: ExtendedFlow, inputFacts: Facts): Promise<Outcome> {
    const { deploy } = ledger;
    const signals: number[] = [];
    const updates: number[] = [];
    const facts: Facts = {};
    const validate = ({ n }: { n: number }): boolean => (n + deploy) % 3 !== 0;
    flow.onSignal('pay', (given) => {
      const { n, reference: value } = payload.parse(given);
      facts[`signal default ${n}`] = value;
      signals.push(n);
    });
    const add = async (given: unknown): Promise<Facts> => {
      const { n, isSlow, reference: value } = given as { n: number; isSlow: boolean; reference: number };
      if (isSlow) await flow.sleep('clearing', 500);
      updates.push(n);
      const told = { [`update uuid ${n}`]: flow.uuid(), [`update default ${n}`]: value };
      return (Object.assign(facts, told), told);
    };
    flow.onUpdate('add', add, { validate: validate as never });
    const report = async (status: string): Promise<void> => {
      await flow.step('report', () => ledger.add(`report ${status}`));
      await flow.publish('reports', `report ${status}`);
    };
    const runLane = async (lines: readonly Line[]): Promise<void> => {
      const own = { ...inputFacts };
      for (const line of lines) await runLine(flow, line, own, deploy, signals);
      Object.assign(facts, own);
    };
    try {
      const lanes = program.lanes.map(runLane);
      // A bug must block the workflow, and a failure waits for the other lane.
      await flow.all(
        lanes.map((lane) => lane.catch((error: unknown) => (error instanceof TypeError ? lane : undefined))),
      );
      await Promise.all(lanes);
      await report('shipped');
    } catch (error) {
      // This report makes the retry refuse, so most programs leave it out.
      if (!(error instanceof TypeError) && program.sharesNames) await report('failed');
      throw error;
    }
    await flow.signal('close');
    await flow.handlersFinished();
    return { facts, signals, updates };
  }

  const main = defineWorkflow({
    name: 'main',
    patches: { current: ['fix', ...program.lanes.flat().map(({ id }) => id)] },
    version: 1,
    input: z.object({
      round: z.number(),
      untilMs: z
        .number()
        .refine((ms) => ms > clock.now(), 'must be in the future')
        .optional(),
      reference,
      price: z
        .number()
        .transform(() => new Money(ledger.count('default')))
        .optional(),
    }),
    signals: { go: payload, pay: payload, close: z.unknown(), wake: z.unknown() },
    updates: { add: { input: payload.extend({ isSlow: z.boolean() }) } },
    async run(given, input): Promise<Outcome> {
      const flow = given as unknown as ExtendedFlow;
      if (program.firstRoundFailures !== undefined) {
        if (input.round === 1) await flow.step('load', () => work('load', program.firstRoundFailures));
        const paid = flow.child(payout, null, { id: 'invoice' });
        await paid.catch((error: unknown) => (String(error).includes('already exists') ? undefined : paid));
        if (input.round === 1) return flow.continueAsNew({ round: 2 });
      }
      const instance = input.price instanceof Money ? input.price.reference : typeof input.price;
      return runLanes(flow, { 'input default': input.reference, 'input instance': instance });
    },
  });
  return { main, definitions: [main, pager, payout] };
}
