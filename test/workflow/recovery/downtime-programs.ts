// Random workflows with a timetable of outside calls. The generator chooses how each wait ends, and sets the time of its
// call to match, so the decisions of an undisturbed run are known without a model of the engine.
import { minutes, seconds, skip, topic } from 'pulsework';
import { WorkflowError, defineWorkflow, resolveOn, signalOn, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';

const NAMES = ['a', 'b', 'c', 'd'] as const;
const WAITS = ['sleep', 'signal', 'message', 'race', 'condition', 'callback', 'collect'] as const;
const WRAPPERS = ['none', 'none', 'none', 'scope', 'child', 'continue'] as const;

export interface Wait {
  readonly kind: (typeof WAITS)[number];
  readonly name: string;
  readonly ms: number;
  readonly wrapper: (typeof WRAPPERS)[number];
  readonly hasStepAfter: boolean;
}

export interface Call {
  readonly atMs: number;
  readonly kind: 'start' | 'signal' | 'message' | 'callback' | 'cancel' | 'replace';
  readonly id: string;
  readonly name: string;
}

/** `got` means that the call of the wait won, and `expired` that the scope around the wait timed out. */
export type Decision = 'got' | 'timeout' | 'expired';

export interface Program {
  readonly id: string;
  readonly waits: readonly Wait[];
  readonly calls: readonly Call[];
  /** Of an undisturbed run that is not stopped. */
  readonly decisions: readonly Decision[];
  readonly stopMs: number | undefined;
}

export interface Effect {
  readonly id: string;
  readonly atMs: number;
  /** The length of the timers that ran out since the previous effect. */
  readonly waitedMs: number;
}

export function generateProgram(id: string, random: () => number): Program {
  const pick = <T>(items: readonly T[]): T => items[Math.floor(random() * items.length)]!;
  const between = (fromMs: number, toMs: number): number => Math.round(fromMs + random() * (toMs - fromMs));
  const startMs = between(0, minutes(12));
  const calls: Call[] = [{ atMs: startMs, kind: 'start', id, name: '' }];
  const decisions: Decision[] = [];
  let nowMs = startMs;
  const waits = NAMES.slice(0, pick([2, 3, 4])).map((name): Wait => {
    const kind = pick(WAITS);
    const wrapper = pick(WRAPPERS);
    const ms = between(minutes(4), minutes(10));
    const timing = kind === 'sleep' ? 'never' : kind === 'collect' ? 'in time' : pick(['in time', 'late', 'never']);
    const atMs = nowMs + between(minutes(1), ms - minutes(1)) + (timing === 'late' ? ms : 0);
    const route = kind === 'message' || kind === 'callback' ? kind : 'signal';
    if (timing !== 'never') calls.push({ atMs, kind: route, id: wrapper === 'child' ? `${id}-${name}` : id, name });
    decisions.push(timing === 'in time' ? 'got' : 'timeout');
    nowMs = kind === 'collect' ? atMs + ms : timing === 'in time' ? atMs : nowMs + ms;
    return { kind, name, ms, wrapper, hasStepAfter: random() < 0.6 };
  });
  const stop = pick([undefined, undefined, undefined, 'cancel', 'replace'] as const);
  if (stop === undefined) return { id, waits, calls, decisions, stopMs: undefined };
  const stopMs = between(startMs + seconds(10), nowMs);
  calls.push({ atMs: stopMs, kind: stop, id, name: '' });
  return { id, waits, calls: calls.filter(({ atMs }) => atMs <= stopMs), decisions, stopMs };
}

export const calls = topic<{ readonly kind: string; readonly id: string; readonly name: string }>('calls');

interface Input {
  readonly waits: readonly Wait[];
  readonly decisions?: readonly Decision[];
  readonly waitedMs?: number;
}

async function hasCallWon(flow: ExtendedFlow, { kind, name, ms }: Wait): Promise<boolean> {
  if (kind === 'sleep') return flow.sleep(name, ms).then(() => false);
  if (kind === 'race') {
    return (await flow.race({ got: flow.signal(name), late: flow.sleep(name, ms) })).winner === 'got';
  }
  if (kind === 'collect') return (await flow.collect(name, { quietMs: ms })).length === 1;
  if (kind === 'callback') {
    const { result } = await flow.callback('answer', { key: `${flow.id}/${name}`, timeoutMs: ms });
    return (await result) !== undefined;
  }
  if (kind !== 'condition') return (await flow.signal(name, { timeoutMs: ms })) !== undefined;
  let hasCome = false;
  flow.onSignal(name, () => void (hasCome = true));
  return flow.condition(name, () => hasCome, { timeoutMs: ms });
}

async function decide(flow: ExtendedFlow, wait: Wait): Promise<Decision> {
  if (wait.wrapper === 'child') {
    const input = { waits: [{ ...wait, wrapper: 'none', hasStepAfter: false }] };
    return ((await flow.child('program', input, { id: `${flow.id}-${wait.name}` })) as Decision[])[0]!;
  }
  const run = async (): Promise<Decision> => ((await hasCallWon(flow, wait)) ? 'got' : 'timeout');
  if (wait.wrapper !== 'scope') return run();
  return flow.scope(wait.name, run, { timeoutMs: 2 * wait.ms }).catch((error: unknown) => {
    if (error instanceof WorkflowError && error.code === 'WORKFLOW_TIMED_OUT') return 'expired';
    throw error;
  });
}

/** The workflow that runs any program. Its result is the list of its decisions. */
export function programWorkflow(onEffect: (effect: Omit<Effect, 'atMs'>) => void) {
  return defineWorkflow({
    name: 'program',
    version: 1,
    input: z.custom<Input>(),
    idReuse: 'after-end',
    triggers: [
      ...NAMES.map((signal) =>
        signalOn(calls, {
          signal,
          id: ({ payload }) =>
            payload.kind === 'message' && payload.name === signal ? payload.id : skip('another call'),
        }),
      ),
      resolveOn(calls, {
        callback: 'answer',
        key: ({ payload }) => (payload.kind === 'callback' ? `${payload.id}/${payload.name}` : skip('another call')),
      }),
    ],
    async run(flow: ExtendedFlow, input: Input): Promise<readonly Decision[]> {
      const decisions = [...(input.decisions ?? [])];
      let { waitedMs = 0 } = input;
      for (const [index, wait] of input.waits.entries()) {
        decisions.push(await decide(flow, wait));
        if (decisions.at(-1) === 'timeout') waitedMs += wait.ms;
        if (wait.hasStepAfter) {
          const effect = { id: flow.id, waitedMs };
          await flow.step('effect', () => onEffect(effect));
          waitedMs = 0;
        }
        if (wait.wrapper === 'continue') {
          return flow.continueAsNew({ waits: input.waits.slice(index + 1), decisions, waitedMs });
        }
      }
      return decisions;
    },
  });
}
