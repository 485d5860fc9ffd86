// Runs a saga in virtual time through the public API, makes its calls at the chosen store writes, and then retries or
// forks it. Reports what the callers and the ledger saw.
import { Runtime, days, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { Workflows, memoryWorkflowStore, type WorkflowStore } from 'pulsework/workflow';
import { scattered } from '../../support/seeded.js';
import { storeWith } from '../../support/workflow/store-with.js';
import { isAccepted } from '../refused-retries.js';
import type { Arrival, Saga } from './saga.js';
import { Ledger, SagaState, sagaChild, sagaWorkflow } from './saga-workflow.js';

type Write = Parameters<WorkflowStore['write']>[1];

export interface Call {
  readonly call: Arrival['call'];
  readonly id: string;
  readonly atMs: number;
  /** It arrived during the write that was to store both a signal timeout and the end of the workflow. */
  readonly racedTimeout: boolean;
  answer: 'confirmed' | 'rejected' | undefined;
}

export interface Outcome {
  readonly status: string | undefined;
  /** Undefined if the workflow is blocked. */
  readonly state: SagaState | undefined;
  readonly ledger: Ledger;
}

export interface SagaReport {
  readonly saga: Saga;
  readonly calls: readonly Call[];
  /** The fields of all warnings, as JSON. */
  readonly warnings: string;
  readonly first: Outcome;
  /** After a failure, once the outage is over. */
  readonly retried?: Outcome;
  /** After a completion, with every step failing. */
  readonly forked?: Outcome;
}

const INPUT: SagaState = { round: 1, deposits: [], items: [] };
const ENDS = ['completed', 'failed', 'cancelled'];
/** Far longer than any saga. */
const MAX_SECONDS = 200;

export async function runSaga(saga: Saga, seed: number): Promise<SagaReport> {
  const clock = new FakeClock();
  const ledger = new Ledger();
  const calls: Call[] = [];
  let warnings = '';
  let waiting = saga.arrivals;
  let writes = 0;
  const pause = (ms: number): Promise<void> => new Promise((resolve) => void clock.setTimer(ms, resolve));
  const settled = async <T>(work: Promise<T>): Promise<T> => (await Promise.all([work, clock.advanceBy(0)]))[0];

  function send({ call }: Arrival, racedTimeout: boolean): void {
    const made: Call = { call, id: `call-${calls.length}.`, atMs: clock.now(), racedTimeout, answer: undefined };
    const { id } = made;
    calls.push(made);
    const signal = { id: 'A', input: INPUT, signal: 'item', payload: id, eventId: id };
    const sent =
      call === 'signal'
        ? workflows.signalWithStart(main, signal)
        : call === 'update'
          ? handle.update('deposit', id)
          : handle.cancel();
    sent.then(
      () => (made.answer = 'confirmed'),
      () => (made.answer = 'rejected'),
    );
  }

  async function beforeWrite({ change, entries }: Write): Promise<void> {
    const number = writes++;
    const ends = ENDS.includes(change.status);
    const due = waiting.filter(
      ({ write }) => write === number || (write === 'last' && (ends || change.status === 'continued')),
    );
    waiting = waiting.filter((arrival) => !due.includes(arrival));
    const hasStepEnded = ledger.attempts.some(({ end }) => end?.atMs === clock.now());
    const racedTimeout = ends && !hasStepEnded && entries.some((entry) => 'timedOut' in entry);
    for (const arrival of due) {
      if (arrival.delayMs === 0) send(arrival, racedTimeout);
      else clock.setTimer(arrival.delayMs, () => (ledger.outage === 'some' ? send(arrival, false) : undefined));
    }
    if (due.length > 0) await new Promise<void>((resolve) => clock.nextTurn(resolve));
  }

  async function outcomeOf(id: string): Promise<Outcome> {
    let status: string | undefined;
    for (let second = 0; second < MAX_SECONDS && !ENDS.includes(status ?? ''); second++) {
      await clock.advanceBy(seconds(1));
      status = (await workflows.describe(main, id))?.status;
      if (status === 'blocked') break;
    }
    const state = status === 'blocked' ? undefined : SagaState.parse(await settled(workflows.query(main, id, 'state')));
    return { status, state, ledger: structuredClone(ledger) };
  }

  const inner = memoryWorkflowStore();
  const store = storeWith(inner, {
    async write(key, write) {
      if (key.id === 'A') await beforeWrite(write);
      return inner.write(key, write);
    },
    async takeOutgoing(request) {
      if (saga.relayDelayMs > 0) await pause(saga.relayDelayMs);
      return inner.takeOutgoing(request);
    },
  });
  const warn = (_message: string, fields?: unknown): void => void (warnings += JSON.stringify(fields));
  const logger = { debug: () => undefined, info: () => undefined, warn, error: () => undefined };
  const transport = embedded({ broker: new EmbeddedBroker({ clock }) });
  const runtime = await settled(Runtime.start({ transport, handlers: [], logger, random: scattered(seed) }));
  const main = sagaWorkflow(saga, ledger, clock);
  const options = { runtime, store, leaseMs: days(1), scanIntervalMs: days(1), definitions: [main, sagaChild] };
  const workflows = await settled(Workflows.start(options));
  const handle = workflows.handle(main, 'A');
  try {
    await settled(workflows.start(main, { id: 'A', input: INPUT }));
    const first = await outcomeOf('A');
    const report = { saga, calls, first, warnings };
    waiting = [];
    ledger.outage = first.status === 'failed' ? 'none' : 'all';
    if (first.status === 'failed') {
      const retry = isAccepted(handle.retry({ keepFinished: true }));
      await clock.advanceBy(seconds(11));
      if (!(await retry)) return report;
      return { ...report, retried: await outcomeOf('A') };
    }
    const from = ledger.attempts.findLast(({ round }) => round === saga.runs)?.name;
    if (first.status !== 'completed' || from === undefined) return report;
    if (!(await settled(isAccepted(handle.fork({ id: 'B', from }))))) return report;
    return { ...report, forked: await outcomeOf('B') };
  } finally {
    await Promise.all([runtime.close(), clock.advanceBy(seconds(60))]);
  }
}
