// The workflows of `worker.ts`, written against release a15108ca. Do not adapt them to later releases.
//
// They leave the options of their steps at the defaults, so their histories record the decisions of that release. Most
// have three runs, which the first process leaves at different places after the same event:
// - `caught`: the code has handled the failure, and waits for the signal `go`.
// - `refunding`: the rollback has begun, and its refund waits for a second attempt.
// - `ended`: the rollback is over.
import { hours, poison, retryAfter, topic } from 'pulsework';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { until, writing } from '../1.5.0/workflows.js';

/** What the steps and compensations did in this process, by workflow name and id. */
export const effects: Record<string, string[]> = {};
/** The idempotency key of the step `transfer`, by workflow id. */
export const keys: Record<string, string> = {};
/** The ids of the runs whose fault has been repaired. The second process has no faults. */
export const repaired = new Set<string>();

const plain = { version: 1, input: z.null() };
const isBroken = (id: string) => writing && !repaired.has(id);

/** The steps that the workflows share. Each result says which process has produced it. */
function stepsOf(name: string, flow: ExtendedFlow) {
  const { id } = flow;
  const log = (effect: string) => void (effects[`${name} ${id}`] ??= []).push(effect);
  const perform = (step: string) => {
    log(step);
    return `${writing ? 'old' : 'new'} ${step}`;
  };
  const undo = (result: unknown) => log(`undo ${String(result)}`);
  const refund = (result: string) => {
    undo(result);
    return writing && id === 'refunding' ? retryAfter(hours(1)) : undefined;
  };
  return {
    perform,
    undo,
    charge: () => flow.step('charge', () => perform('charge'), { compensate: refund }),
    /** Handles the failure only in the run `caught`. */
    fallBack: (error: unknown) => {
      if (id !== 'caught') throw error;
      return flow.step('fall back', () => perform('fall back'));
    },
    finish: async (...results: unknown[]) => {
      await flow.signal('go');
      return [...results, await flow.step('finish', () => perform('finish'))];
    },
  };
}

/** The step `ship` has used up the default number of attempts. */
function exhaustedWorkflow(name: string, hasCompensation: boolean) {
  return defineWorkflow({
    ...plain,
    name,
    async run(flow) {
      const { perform, undo, charge, fallBack, finish } = stepsOf(name, flow);
      const ship = () => (writing ? retryAfter(1) : perform('ship'));
      const charged = await charge();
      const shipped = await flow.step('ship', ship, hasCompensation ? { compensate: undo } : {}).catch(fallBack);
      return finish(charged, shipped);
    },
  });
}

/** A cancellation, or the deadline of a scope in the run `caught`, has aborted the step `book`. */
function abortedWorkflow(name: string, onAbort: 'throw' | 'return') {
  return defineWorkflow({
    ...plain,
    name,
    async run(flow) {
      const { perform, undo, charge, fallBack, finish } = stepsOf(name, flow);
      const attempt = async ({ signal }: { readonly signal: AbortSignal }) => {
        const seat = perform('book');
        if (writing) await until(() => signal.aborted);
        if (onAbort === 'throw') signal.throwIfAborted();
        return seat;
      };
      const book = () => flow.step('book', attempt, { compensate: undo });
      const charged = await charge();
      const booking = flow.id === 'caught' ? flow.scope('booking', book, { timeoutMs: 2_000 }) : book();
      return finish(charged, await booking.catch(fallBack));
    },
  });
}

const ticket = defineWorkflow({
  ...plain,
  name: 'ticket',
  run(flow) {
    const { perform, undo } = stepsOf('ticket', flow);
    return flow.step('issue', () => perform('issue'), { compensate: undo });
  },
});

/** Its child has completed. The child has a compensation, but the parent has none for the child. */
const parent = defineWorkflow({
  ...plain,
  name: 'parent',
  async run(flow) {
    const { perform, charge, fallBack, finish } = stepsOf('parent', flow);
    const charged = await charge();
    const issued = await flow.child(ticket, null, { id: flow.id });
    const confirmed = await flow
      .step('confirm', () => (writing ? poison('no seat') : perform('confirm')))
      .catch(fallBack);
    return finish(charged, issued, confirmed);
  },
});

const notes = topic('notes', { payload: z.string().max(5) });

/** The topic's schema has refused its message. */
const refused = defineWorkflow({
  ...plain,
  name: 'refused',
  async run(flow) {
    const { charge, fallBack, finish } = stepsOf('refused', flow);
    const charged = await charge();
    try {
      await flow.publish(notes, 'too long');
      return await finish(charged);
    } catch (error) {
      return finish(charged, await fallBack(error));
    }
  },
});

/** Its refund has used up the default number of attempts. The release of its stock comes after the refund. */
const stuck = defineWorkflow({
  ...plain,
  name: 'stuck',
  async run(flow) {
    const { perform, undo } = stepsOf('stuck', flow);
    const release = (stock: string) => (writing ? retryAfter(hours(1)) : undo(stock));
    const refund = (charged: string) => (isBroken(flow.id) ? retryAfter(1) : undo(charged));
    await flow.step('reserve', () => perform('reserve'), { compensate: release });
    await flow.step('charge', () => perform('charge'), { compensate: refund });
    await flow.step('ship', () => poison('no address'));
  },
});

/** A retry or fork has kept the quote, and has repeated the refunded charge. */
const retried = defineWorkflow({
  ...plain,
  name: 'retried',
  async run(flow) {
    const { perform, charge, finish } = stepsOf('retried', flow);
    const quoted = await flow.step('quote', () => perform('quote'));
    const charged = await charge();
    const shipped = await flow.step('ship', () => (isBroken(flow.id) ? poison('no address') : perform('ship')));
    return finish(quoted, charged, shipped);
  },
});

/** A retry has kept the work that a parallel branch did after the failed step had begun. */
const branched = defineWorkflow({
  ...plain,
  name: 'branched',
  async run(flow) {
    const { perform, finish } = stepsOf('branched', flow);
    let isNotified = false;
    const ship = async () => {
      await until(() => isNotified);
      return isBroken(flow.id) ? poison('no address') : perform('ship');
    };
    const notify = async () => {
      const rendered = await flow.step('render', () => perform('render'));
      const mailed = await flow.step('mail', () => perform('mail'));
      isNotified = true;
      return [rendered, mailed];
    };
    const [shipped, notified] = await flow.all([flow.step('ship', ship), notify()]);
    return finish(shipped, ...notified);
  },
});

class Verdict {
  readonly score: number = 99;

  get isFraud(): boolean {
    return this.score > 50;
  }
}

/** Its code has already acted on a getter that the history lost, and on a signal without a payload. */
const lossy = defineWorkflow({
  ...plain,
  name: 'lossy',
  async run(flow) {
    const { perform, finish } = stepsOf('lossy', flow);
    const verdict = await flow.step('screen', () => new Verdict());
    const decision = verdict.isFraud ? 'reject' : 'accept';
    const decided = await flow.step(decision, () => perform(decision));
    const reaction = (await flow.signal('ping', { timeoutMs: hours(1) })) === undefined ? 'remind' : 'thank';
    return finish(decided, await flow.step(reaction, () => perform(reaction)));
  },
});

/** Its id cannot be sent as an HTTP header, and its step has used an idempotency key that contains the id. */
const keyed = defineWorkflow({
  ...plain,
  name: 'keyed',
  run: (flow) =>
    flow.step('transfer', ({ idempotencyKey }) => {
      keys[flow.id] = idempotencyKey;
      return writing ? retryAfter(hours(1)) : 'transferred';
    }),
});

export const definitions = [
  exhaustedWorkflow('exhausted', false),
  exhaustedWorkflow('exhausted-undoable', true),
  abortedWorkflow('aborted', 'throw'),
  abortedWorkflow('aborted-value', 'return'),
  ticket,
  parent,
  refused,
  stuck,
  retried,
  branched,
  lossy,
  keyed,
];
