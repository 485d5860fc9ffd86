// The workflows of `worker.ts`, written against release 1ae537ed. Change them only to take an upgrade step.
//
// Their steps say no more than that release asks for, so their histories record its decisions. The id of a run tells
// where the first process leaves it. A refund of that process always asks for a second attempt in an hour, unless the id
// is `ended`, so a rollback that has passed a decision is still open.
import { hours, poison, retryAfter, success, topic } from 'pulsework';
import { cancelOn, defineWorkflow, stepResult, type ExtendedFlow, type RunningStep } from 'pulsework/workflow';
import { z } from 'zod';
import { until, writing } from '../1.5.0/workflows.js';
import { outputs } from './handlers.js';
import { stores } from './site.js';

/** What the steps and compensations did in this process, by workflow name and id. */
export const effects: Record<string, string[]> = {};
/** The idempotency keys that each step has used in this process, by workflow name, id and step. */
export const keys: Record<string, string> = {};
/** The ids of the runs whose fault has been repaired. The second process has no faults. */
export const repaired = new Set<string>();
/** The workflows whose cancellation waits for the step `book`. */
export const awaitedBySaga = new Set<string>();
export const never = () => new Promise<never>(() => undefined);
export const withdrawals = topic<string>('withdrawals');

const plain = { version: 1, input: z.null() };
const oneAttempt = { redelivery: { maxDeliveries: 1 } };
const isBroken = (id: string) => writing && !repaired.has(id);
const inAnHour = () => retryAfter(hours(1));
const loseAnswer = () => Promise.reject(new Error('connection reset'));

/** The steps that the workflows share. Each result says which process has produced it. */
function stepsOf(name: string, flow: ExtendedFlow) {
  const { id } = flow;
  const log = (effect: string) => void (effects[`${name} ${id}`] ??= []).push(effect);
  const perform = (step: string, { idempotencyKey }: RunningStep) => {
    log(step);
    keys[`${name} ${id} ${step}`] = idempotencyKey;
    return `${writing ? 'old' : 'new'} ${step}`;
  };
  const undo = (result: unknown) => log(`undo ${String(result)}`);
  const refund = (result: string) => {
    undo(result);
    return writing && id !== 'ended' ? inAnHour() : undefined;
  };
  return {
    perform,
    undo,
    charge: () => flow.step('charge', (step) => perform('charge', step), { compensate: refund }),
    /** Loses its answer until the run is repaired. In the first process, it then asks for another attempt in an hour. */
    ship: (step: RunningStep) => {
      const parcel = perform('ship', step);
      if (isBroken(id)) return loseAnswer();
      return writing ? inAnHour() : parcel;
    },
    finish: async (...results: unknown[]) => {
      await flow.signal('go');
      return [...results, await flow.step('finish', (step) => perform('finish', step))];
    },
  };
}

/**
 * A cancellation has reached the step `book` in the middle of its work. It aborts that step only if the step has no
 * compensation. The attempt has then ended as `ending` says.
 */
function interruptedWorkflow(name: string, ending: 'throw' | 'return' | 'hang', hasCompensation: boolean) {
  return defineWorkflow({
    ...plain,
    name,
    async run(flow) {
      const { perform, undo, charge, finish } = stepsOf(name, flow);
      const book = async (step: RunningStep) => {
        const seat = perform('book', step);
        if (!writing) return seat;
        if (step.attempt > 1) return inAnHour();
        if (ending === 'hang') await never();
        await until(() => step.signal.aborted || awaitedBySaga.has(name));
        return ending === 'throw' ? loseAnswer() : seat;
      };
      const charged = await charge();
      return finish(charged, await flow.step('book', book, hasCompensation ? { compensate: undo } : {}));
    },
  });
}

/** Its rollback asks about the step `ship`, which has used up its attempts. */
const asked = defineWorkflow({
  ...plain,
  name: 'asked',
  async run(flow) {
    const { charge, ship, finish } = stepsOf('asked', flow);
    const charged = await charge();
    return finish(charged, await flow.step('ship', ship, isBroken(flow.id) ? oneAttempt : {}));
  },
});

/** Its step `ship` has a compensation, and is held after its last attempt. */
const held = defineWorkflow({
  ...plain,
  name: 'held',
  async run(flow) {
    const { undo, charge, ship, finish } = stepsOf('held', flow);
    const charged = await charge();
    return finish(charged, await flow.step('ship', ship, { ...oneAttempt, compensate: undo }));
  },
});

/** Its rollback asks about the step `ship`, which the timeout of a scope has stopped. */
const timed = defineWorkflow({
  ...plain,
  name: 'timed',
  async run(flow) {
    const { perform, charge } = stepsOf('timed', flow);
    const ship = async (step: RunningStep) => {
      perform('ship', step);
      await until(() => step.signal.aborted);
      step.signal.throwIfAborted();
    };
    await charge();
    await flow.scope('shipping', () => flow.step('ship', ship), { timeoutMs: 2_000 });
  },
});

/** The first process stops its worker before it retries the parent, so the start with the kept keys stays on the topic. */
export const carrier = defineWorkflow({
  ...plain,
  name: 'carrier',
  run: (flow) => flow.step('ship', stepsOf('carrier', flow).ship, oneAttempt),
});

/** Its rollback has asked about the step of its child. */
const forwarder = defineWorkflow({
  ...plain,
  name: 'forwarder',
  async run(flow) {
    const { charge, finish } = stepsOf('forwarder', flow);
    const charged = await charge();
    return finish(charged, await flow.child('carrier', null, { id: flow.id }));
  },
});

function childWorkflow(name: string, hasCompensation: boolean) {
  return defineWorkflow({
    ...plain,
    name,
    run(flow) {
      const { perform, undo } = stepsOf(name, flow);
      return flow.step('issue', (step) => perform('issue', step), hasCompensation ? { compensate: undo } : {});
    },
  });
}

/** Its child has completed, and it has no compensation for the child. Only the run `waiting` has gone on. */
function parentWorkflow(name: string, child: string) {
  return defineWorkflow({
    ...plain,
    name,
    async run(flow) {
      const { perform, charge, finish } = stepsOf(name, flow);
      const confirm = (step: RunningStep) => (flow.id === 'waiting' ? perform('confirm', step) : poison('no seat'));
      const charged = await charge();
      const issued = await flow.child(child, null, { id: flow.id });
      return finish(charged, issued, await flow.step('confirm', confirm));
    },
  });
}

const leg = defineWorkflow({
  ...plain,
  name: 'leg',
  async run(flow) {
    const { charge, finish } = stepsOf('leg', flow);
    return finish(await charge());
  },
});

/** It was cancelled, and waits for the rollback of its child. */
const journey = defineWorkflow({
  ...plain,
  name: 'journey',
  async run(flow) {
    await stepsOf('journey', flow).charge();
    await flow.child(leg, null, { id: flow.id });
  },
});

/** Its code has read the clock outside a step, and has passed that time to a step. A replay reads another time. */
const dated = defineWorkflow({
  ...plain,
  name: 'dated',
  async run(flow) {
    const { finish } = stepsOf('dated', flow);
    const readMs = Date.now();
    const stampedMs = await flow.step('stamp', () => readMs);
    return finish(stampedMs, new Date().getTime() >= readMs);
  },
});

const notes = topic('notes', { payload: z.string().max(5) });

/** The topic's schema has rejected its message, which blocks it until the code is corrected. */
const mistaken = defineWorkflow({
  ...plain,
  name: 'mistaken',
  async run(flow) {
    const { charge, finish } = stepsOf('mistaken', flow);
    const charged = await charge();
    await flow.publish(notes, isBroken(flow.id) ? 'too long' : 'short');
    return finish(charged);
  },
});

/** Its scope has waited past its deadline for a child that a mistake has blocked. */
const patient = defineWorkflow({
  ...plain,
  name: 'patient',
  async run(flow) {
    const { charge, finish } = stepsOf('patient', flow);
    const charged = await charge();
    const callChild = () => flow.child('slip', null, { id: flow.id, ...(!writing && { compensate: 'unnecessary' }) });
    const call = flow.scope('call', callChild, { timeoutMs: writing ? 3_000 : hours(1) });
    return finish(charged, await call.catch((error: unknown) => (error as { code: string }).code));
  },
});

/** Its mistake is never corrected. */
const slip = defineWorkflow({
  ...plain,
  name: 'slip',
  run: (flow) => flow.publish(notes, 'too long'),
});

/** Its step has returned a message, and its compensation returns another. */
const announced = defineWorkflow({
  ...plain,
  name: 'announced',
  async run(flow) {
    const { perform, undo, finish } = stepsOf('announced', flow);
    const charge = (step: RunningStep) => stepResult(step, perform('charge', step), outputs.message('charged'));
    const refund = (charged: string) => {
      undo(charged);
      return success(outputs.message('refunded'));
    };
    return finish(await flow.step('charge', charge, { compensate: refund }));
  },
});

/** Its first attempt has returned a message after its timeout, so the history holds that message back. */
const belated = defineWorkflow({
  ...plain,
  name: 'belated',
  run(flow) {
    const { perform, undo } = stepsOf('belated', flow);
    const charge = async (step: RunningStep) => {
      if (step.attempt > 1) return writing ? inAnHour() : poison('already paid');
      await until(() => step.signal.aborted);
      return stepResult(step, perform('charge', step), outputs.message('charged late'));
    };
    return flow.step('charge', charge, { timeoutMs: 1_000, compensate: undo });
  },
});

class Verdict {
  readonly score: number = 99;

  get isFraud(): boolean {
    return this.score > 50;
  }
}

/** Its history lists the getter that the result of its step has lost. Its code reads only the field. */
const screened = defineWorkflow({
  ...plain,
  name: 'screened',
  async run(flow) {
    const { score } = await flow.step('screen', () => new Verdict());
    return stepsOf('screened', flow).finish(score);
  },
});

/** Its step has committed a transaction with a message, but the workflow store lacks its result. */
const committed = defineWorkflow({
  ...plain,
  name: 'committed',
  run(flow) {
    const { perform } = stepsOf('committed', flow);
    const debit = (step: RunningStep) => stepResult(step, perform('debit', step), outputs.message('debited'));
    return flow.step('debit', debit, { effects: stores.effects });
  },
});

/** Its id does not fit in an HTTP header, so its step has used a hashed idempotency key. */
const hashed = defineWorkflow({
  ...plain,
  name: 'hashed',
  run: (flow) =>
    flow.step('transfer', (step) => {
      const transfer = stepsOf('hashed', flow).perform('transfer', step);
      return writing ? inAnHour() : transfer;
    }),
});

/** Its map has finished the first of two objects. */
const payout = defineWorkflow({
  ...plain,
  name: 'payout',
  run: (flow) =>
    flow.map('pay', [{ payee: 'Ann' }, { payee: 'Bo' }], ({ payee }, step) => {
      const paid = stepsOf('payout', flow).perform(`pay ${payee}`, step);
      return writing && payee === 'Bo' ? inAnHour() : paid;
    }),
});

/** Its code has caught a cancellation, and waits before its rollback. */
const lingering = defineWorkflow({
  ...plain,
  name: 'lingering',
  async run(flow) {
    await stepsOf('lingering', flow).charge();
    try {
      await flow.signal('never');
    } finally {
      await flow.sleep('linger', hours(24));
    }
  },
});

/** Its events are those that the first process leaves on a topic or unread. */
export const notice = defineWorkflow({
  ...plain,
  name: 'notice',
  triggers: [cancelOn(withdrawals, { id: ({ payload }) => payload })],
  run: (flow) => flow.signal('go', { timeoutMs: hours(24) }),
});

export const definitions = [
  interruptedWorkflow('interrupted', 'throw', false),
  interruptedWorkflow('interrupted-value', 'return', false),
  interruptedWorkflow('undoable', 'throw', true),
  interruptedWorkflow('undoable-value', 'return', true),
  interruptedWorkflow('undoable-hanging', 'hang', true),
  asked,
  held,
  timed,
  forwarder,
  childWorkflow('ticket', true),
  parentWorkflow('ticket-parent', 'ticket'),
  childWorkflow('letter', false),
  parentWorkflow('letter-parent', 'letter'),
  leg,
  journey,
  dated,
  mistaken,
  patient,
  slip,
  announced,
  belated,
  screened,
  committed,
  hashed,
  payout,
  lingering,
];
