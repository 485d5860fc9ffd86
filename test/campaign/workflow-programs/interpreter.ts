// Turns a generated program into ordinary async code. The worker and the reference execution run the same code.
import type { ExtendedFlow } from 'pulsework/workflow';
import type { Block, Program, Statement } from './program.js';

export interface Value {
  items: number[];
}

export interface StepPlan {
  readonly name: string;
  /** The step waits for a retry first, and then runs. */
  readonly waitMs: number;
  readonly runMs: number;
  readonly fails: boolean;
  readonly honoursAbort: boolean;
  readonly result: number;
}

export interface ChildPlan {
  readonly runMs: number;
  readonly fails: boolean;
  readonly value: Value;
}

export interface Operations extends Pick<ExtendedFlow, 'run' | 'all' | 'race'> {
  query(name: string, answer: () => unknown): void;
  step(plan: StepPlan): Promise<Value>;
  child(plan: ChildPlan): Promise<Value>;
  sleep(ms: number): Promise<unknown>;
  /** @param hasLost tells the reference what the worker has to find out for itself */
  signal(name: string, timeoutMs: number, hasLost: () => boolean): Promise<Value | undefined>;
  continueAsNew(input: Value): Promise<never>;
}

export async function interpret(program: Program, flow: Operations, input: Value): Promise<Value> {
  const trace: string[] = [];
  let value = input;
  let operations = 0;
  let random = (program.timing % 1_000_000) + flow.run;
  const duration = (): number => 1 + ((random = (random * 48_271) % 2_147_483_647) % 3_000);
  const sum = (): number => value.items.reduce((total, item) => total + item, 0) % 1_000;
  const keep = (received: Value | undefined): Value => (value = received ?? value);

  async function block(statements: Block, hasLost: () => boolean): Promise<unknown> {
    for (const statement of statements) {
      if ('branches' in statement) await fork(statement, hasLost);
      else if ('body' in statement) await nest(statement, hasLost);
      else await act(statement, hasLost);
      trace.push(`${statement.kind} ${sum()}`);
    }
    return value;
  }

  async function act(
    statement: Exclude<Statement, { body: Block } | { branches: unknown }>,
    hasLost: () => boolean,
  ): Promise<unknown> {
    switch (statement.kind) {
      case 'step': {
        const name = `${flow.run}.${operations++}`;
        return keep(await flow.step({ ...statement, name, waitMs: duration(), runMs: duration(), result: sum() + 1 }));
      }
      case 'child':
        return keep(await flow.child({ fails: statement.fails, runMs: duration(), value }));
      case 'signal': {
        const wait = flow.signal(statement.name, 2 * duration(), hasLost);
        return operations++ % 2 === 0 ? keep(await wait) : wait.then(keep);
      }
      case 'sleep':
        return flow.sleep(duration());
      case 'mutate':
        return value.items.push(20);
      case 'throw':
        throw new Error('thrown by the program');
    }
  }

  async function nest(statement: Extract<Statement, { body: Block }>, hasLost: () => boolean): Promise<unknown> {
    const body = (): Promise<unknown> => block(statement.body, hasLost);
    switch (statement.kind) {
      case 'loop':
        for (let round = 0; round < 2; round++) await body();
        return undefined;
      case 'if':
        return sum() % 3 === 0 ? undefined : body();
      case 'then':
        return flow.sleep(duration()).then(body);
      case 'catch':
        try {
          return await body();
        } catch (error) {
          trace.push(`caught ${(error as { code?: string }).code}`);
          return block(statement.other, hasLost);
        }
      case 'finally':
        try {
          return await body();
        } finally {
          await block(statement.other, hasLost);
        }
      case 'await later': {
        const started = body();
        started.catch(() => undefined);
        await block(statement.other, hasLost);
        return started;
      }
    }
  }

  async function fork(
    { kind, branches }: Extract<Statement, { branches: unknown }>,
    hasLost: () => boolean,
  ): Promise<unknown> {
    let isDecided = false;
    const started = branches.map((branch) => block(branch, () => isDecided || hasLost()));
    if (kind === 'all') return Promise.all(started);
    if (kind === 'allSettled') return Promise.allSettled(started);
    if (kind === 'flow.all') return flow.all(started);
    try {
      if (kind === 'flow.race') return await flow.race(Object.fromEntries(started.entries()));
      return await (kind === 'race' ? Promise.race(started) : Promise.any(started));
    } finally {
      isDecided = true;
    }
  }

  flow.query('trace', () => trace.join(', '));
  await block(program.body, () => false);
  return flow.run < program.runs ? flow.continueAsNew(value) : value;
}
