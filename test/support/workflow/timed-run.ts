// Takes the workflow "main" with the id "a" through an agenda of events, on one worker and in virtual time.
import { minutes, seconds, topic, type Plugin } from 'pulsework';
import type { FleetProcess } from 'pulsework/testing';
import {
  defineWorkflow,
  memoryWorkflowStore,
  type ExtendedFlow,
  type WorkflowDefinition,
  type WorkflowsOptions,
} from 'pulsework/workflow';
import { z } from 'zod';
import { startFleet } from '../../stories/support/story.js';
import { publishEvent } from './fleet-tools.js';
import { storeWith } from './store-with.js';

export interface Tools extends FleetProcess {
  readonly input: unknown;
  /** Adds a value to `notes`. Call it in a step. */
  readonly note: (value: unknown) => void;
  /** Runs a step that takes this long, ignores its abort signal, and then notes and returns its name. */
  readonly work: (name: string, ms?: number, options?: object) => Promise<unknown>;
}

export type Code = (flow: ExtendedFlow, tools: Tools) => Promise<unknown>;
/** The code, or the code with the options of its definition. */
export type Spec = Code | { readonly run: Code; readonly [option: string]: unknown };
export type TimedRun = Awaited<ReturnType<typeof timedRun>>;
export type Action = (run: TimedRun) => unknown;
/** The actions to perform, by minute. */
export type Agenda = Readonly<Record<number, Action | readonly Action[]>>;

interface Setting {
  /** Further workflows, by name. */
  readonly others?: Readonly<Record<string, Spec>>;
  readonly workflows?: Partial<WorkflowsOptions>;
  readonly plugins?: Plugin[];
  readonly strict?: boolean;
}

export const ignore = (): void => undefined;
export const forever = (flow: ExtendedFlow): Promise<unknown> => flow.signal('never');
export const charges = topic<string>('charges');

export async function timedRun(main: Spec, { others = {}, workflows, plugins = [], strict = false }: Setting = {}) {
  const notes: unknown[] = [];
  const note = (value: unknown): void => void notes.push(value);
  const definitionOf = (name: string, spec: Spec, process: FleetProcess) => {
    const { run, ...options } = typeof spec === 'function' ? { run: spec } : spec;
    const method = (flow: ExtendedFlow, input: unknown) => {
      const work: Tools['work'] = (step, ms = 0, policy = {}) =>
        flow.step(step, () => process.sleep(ms).then(() => (note(step), step)), policy);
      return run(flow, { ...process, input, note, work });
    };
    return defineWorkflow({ name, version: 1, input: z.any(), ...options, run: method }) as WorkflowDefinition;
  };
  /** The ids of the workflows that the worker cannot acquire, as if it were busy. It still answers their queries. */
  const withheld = new Set<string>();
  const memory = Object.assign(memoryWorkflowStore(), { name: 'shared' });
  const store = storeWith(memory, {
    acquire: async (key, options) => (withheld.has(key.id) ? undefined : memory.acquire(key, options)),
  });
  const releaseOf = (spec: Spec) => (process: FleetProcess) => {
    const definitions = Object.entries({ main: spec, ...others }).map((each) => definitionOf(...each, process));
    return { plugins, status: false, workflows: { ...workflows, store, definitions } };
  };
  const fleet = await startFleet(releaseOf(main), { workers: 1, workflowStore: store, strict });
  const api = await fleet.connectClient(releaseOf(main)({} as FleetProcess).workflows.definitions);
  const zeroMs = fleet.clock.now();
  const at = (minute: number) => fleet.advanceBy(Math.max(0, zeroMs + minutes(minute) - fleet.clock.now()));
  const describeAt = (minute: number, id = 'a') => at(minute).then(() => api.describe('main', id));
  return {
    fleet,
    api,
    memory,
    notes,
    withheld,
    at,
    describeAt,
    handle: api.handle('main', 'a'),
    deploy: (spec: Spec) => fleet.deploy(releaseOf(spec), { pauseMs: 0 }),
    /** The fields of the warnings and errors that contain `text`. */
    logged: (text: string) => fleet.logs.filter(({ message }) => message.includes(text)).map(({ fields }) => fields),
    /** The addresses of the requests on `charges`. */
    requests: () =>
      fleet
        .published(charges)
        .map(({ properties }) => JSON.parse(properties['pulsework-workflow-step']!) as Record<string, unknown>),
    /** Such as "cancelled in minute 10", or only the status if the run has not ended. */
    endingAt: async (minute: number) => {
      const { status, endedMs } = (await describeAt(minute))!;
      return endedMs === undefined ? status : `${status} in minute ${Math.round((endedMs - zeroMs) / minutes(1))}`;
    },
  };
}

/** Starts the workflow in minute 0, unless the agenda has that minute. */
export async function play(main: Spec, agenda: Agenda = {}, setting?: Setting): Promise<TimedRun> {
  const run = await timedRun(main, setting);
  const entries = Object.entries({ 0: start, ...agenda }).toSorted(([a], [b]) => Number(a) - Number(b));
  for (const [minute, actions] of entries) {
    await run.at(Number(minute));
    for (const act of [actions].flat()) await act(run);
  }
  return run;
}

export const start: Action = ({ api }) => api.start('main', { id: 'a', input: null });
export const pause: Action = ({ api }) => api.pause('main', 'a');
export const unpause: Action = ({ api }) => api.unpause('main', 'a');
export const resume: Action = ({ api }) => api.resume('main', 'a');
export const cancel: Action = ({ handle }) => handle.cancel();
export const terminate: Action = ({ handle }) => handle.terminate();
export const retry: Action = ({ fleet }) => fleet.workflows.retry('main', 'a');
export const stopWorker: Action = ({ fleet }) => fleet.scale(0);
export const startWorker: Action = ({ fleet }) => fleet.scale(1);
export const withhold: Action = ({ withheld }) => withheld.add('a');
export const stopWithholding: Action = ({ withheld }) => withheld.clear();

export function deploy(spec: Spec): Action {
  return (run) => run.deploy(spec);
}

export function signal(name: string, payload: unknown = name): Action {
  return ({ handle }) => handle.signal(name, payload);
}

/** Sends the update "add", and waits only briefly for its answer. */
export function update(input: unknown): Action {
  return ({ handle }) => handle.update('add', input, { timeoutMs: seconds(1) }).catch(ignore);
}

/** Answers a request on `charges` as a service in another language would. @param index counts the requests from 0 */
export function reply(fields: object, index = 0): Action {
  return ({ fleet, requests }) => {
    const { run, at, attempt, idempotencyKey } = requests()[index]!;
    const payload = { run, at, attempt, ...('isExpired' in fields && { onlyFor: idempotencyKey }), ...fields };
    const eventId = `${Object.keys(fields).join('-')}/${index}`;
    return publishEvent(fleet.broker, 'main', { id: 'a', kind: 'step-done', name: undefined, eventId, payload });
  };
}

export const RECEIPT = { hasBegun: true, error: { name: 'Receipt', message: 'begun' }, onlyFor: 'receipt' };
export const ADD = { updates: { add: { input: z.any() } } };
