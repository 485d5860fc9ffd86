// Makes the calls of a program one after the other, and notes in the ledger what each caller was told.
import { PulseworkError, seconds } from 'pulsework';
import type { ExtendedHandle, WorkflowRecord } from 'pulsework/workflow';
import { identityViolations } from './identity-checks.js';
import {
  FORK_ID_PREFIX,
  IdentityLedger,
  type Message,
  type RunState,
  type Send,
  type RunHandle,
} from './identity-ledger.js';
import { generateProgram, type IdentityProgram, type Operation } from './identity-program.js';
import { COMPENSATION_MS, Money, SIGNAL_NAMES, TIMEOUT_MS } from './identity-workflows.js';
import { IdentityWorld } from './identity-world.js';

const OUTAGE_MS = 50;
const NAME = 'account';
const MAX_CLOSING_ROUNDS = 40;

export async function runIdentityProgram(seed: number): Promise<{ violations: string[]; ledger: IdentityLedger }> {
  const program = generateProgram(seed);
  const ledger = new IdentityLedger();
  const world = new IdentityWorld(ledger);
  await world.start(seed, program.idReuse);
  try {
    await new Caller(program, world, ledger).run();
    return { violations: identityViolations(ledger, program.idReuse), ledger };
  } finally {
    await world.close();
  }
}

/** Returns undefined if the call was refused for a documented reason. */
function unlessRefused<T>(call: Promise<T>): Promise<T | undefined> {
  return call.catch((error: unknown) => {
    const codes = ['ILLEGAL_STATE', 'WORKFLOW_NOT_FOUND'];
    if (error instanceof PulseworkError && codes.includes(error.code)) return undefined;
    throw error;
  });
}

const tokenOf = (record: WorkflowRecord): string => (record.input as RunState).token;

class Caller {
  readonly #program: IdentityProgram;
  readonly #world: IdentityWorld;
  readonly #ledger: IdentityLedger;
  /** The calls whose event ids still count, because their id was not deleted since. */
  #repeatable: Send[] = [];
  readonly #sentByName = [0, 0];
  #isLagging = false;
  /** A call that has taken effect may also be on the topic, because its write had no answer or it was repeated. */
  #mayHaveCopyOnTopic = false;

  constructor(program: IdentityProgram, world: IdentityWorld, ledger: IdentityLedger) {
    this.#program = program;
    this.#world = world;
    this.#ledger = ledger;
  }

  async run(): Promise<void> {
    const { clock, store } = this.#world;
    for (const operation of this.#program.operations) await this.#perform(operation);
    this.#world.setLag(false);
    await clock.advanceBy(0);
    for (let round = 0; (await store.count([NAME])).length > 0 || this.#world.hasEventsOnTopic; round++) {
      if (round === MAX_CLOSING_ROUNDS) {
        return void this.#ledger.violations.add('never ends: a workflow is still running');
      }
      while (this.#ledger.questions.length > 0) await this.#world.settled(this.#ledger.questions.shift()!(round));
      await clock.advanceBy(seconds(16));
    }
    for (const send of this.#ledger.sends) await this.#askAgain(send);
  }

  async #perform(operation: Operation): Promise<void> {
    const { id, choice } = operation;
    const { workflows, clock } = this.#world;
    const calls: Record<Operation['kind'], () => Promise<unknown>> = {
      start: () => this.#sendNew(operation),
      signal: () => this.#sendNew(operation),
      'signal with start': () => this.#sendNew(operation),
      'invalid start': () => this.#startInvalid(id),
      repeat: async () => {
        const send = this.#repeatable[choice % this.#repeatable.length];
        if (send === undefined) return;
        await this.#send(send, operation);
        this.#mayHaveCopyOnTopic ||= send.token !== undefined && this.#world.hasEventsOnTopic;
      },
      cancel: () => this.#stop(operation, 'cancel'),
      terminate: () => this.#stop(operation, 'terminate'),
      retry: () => this.#world.settled(unlessRefused(workflows.retry(NAME, id))),
      fork: () => this.#fork(id),
      delete: () => this.#delete(operation),
      answer: () => this.#answer(operation),
      lag: () => {
        this.#world.setLag((this.#isLagging = !this.#isLagging));
        return clock.advanceBy(0);
      },
      wait: () => clock.advanceBy(2 * COMPENSATION_MS),
      'time out': async () => {
        const { retriedMs, createdMs = 0 } = (await this.#record(id)) ?? {};
        await clock.advanceBy(Math.max(0, (retriedMs ?? createdMs) + TIMEOUT_MS + COMPENSATION_MS / 2 - clock.now()));
      },
    };
    await calls[operation.kind]();
  }

  async #sendNew(operation: Operation): Promise<void> {
    const { kind, id } = operation;
    const about = await this.#describeCall(operation);
    const token = kind === 'signal' ? undefined : `run${about.order}`;
    const message = kind === 'start' ? undefined : this.#newMessage(operation);
    const send: Send = { ...about, id, token, message, handles: [], results: [] };
    if (!(await this.#send(send, operation))) return;
    this.#ledger.sends.push(send);
    this.#repeatable.push(send);
  }

  #newMessage({ action, choice }: Operation): Message {
    const which = choice % 2;
    const number = `m${++this.#sentByName[which]!}.`;
    const name = SIGNAL_NAMES[which]!;
    return { label: `${name}#${number}`, name, eventId: which === 0 ? `more/${number}` : number, action };
  }

  /** @returns whether the call was accepted */
  async #send(send: Send, operation: Operation): Promise<boolean> {
    const { id, token, message } = send;
    const { workflows } = this.#world;
    const start = { id, input: { token, seen: [] }, eventId: message?.eventId ?? token };
    const call = (): Promise<ExtendedHandle | 'sent'> => {
      if (message === undefined) return workflows.start(NAME, start);
      const { name, eventId } = message;
      if (token !== undefined) return workflows.signalWithStart(NAME, { ...start, signal: name, payload: message });
      return workflows.signal(NAME, id, name, message, { eventId }).then(() => 'sent');
    };
    const handle = (await this.#duringOutage(operation, call)) as RunHandle | 'sent' | undefined;
    if (handle === undefined || handle === 'sent') return handle === 'sent';
    send.handles.push(handle);
    // Half of the callers wait at once. The others ask only at the end.
    if (operation.choice % 4 < 2) {
      handle.result().then(
        (result) => send.results.push(result),
        () => undefined,
      );
    }
    return true;
  }

  async #askAgain(send: Send): Promise<void> {
    const record = await this.#record(send.id);
    const label = send.message?.label ?? '';
    const isCurrent =
      record && (tokenOf(record) === send.token || this.#ledger.readers.get(label)?.has(tokenOf(record)));
    for (const handle of send.handles) {
      const result = await this.#world
        .settled(handle.result({ timeoutMs: 0 }))
        .catch((error: unknown) => (error as PulseworkError).code);
      if (typeof result !== 'string') send.results.push(result);
      else if (result === 'WORKFLOW_NOT_FOUND' && isCurrent === true) {
        this.#ledger.violations.add(`handle lost its run: that of ${send.token} did not find ${tokenOf(record)}`);
      }
    }
  }

  async #startInvalid(id: string): Promise<void> {
    const input = { token: 'invalid', seen: [], price: new Money() };
    const start = this.#world.workflows.start(NAME, { id, input });
    if (await this.#world.settled(start.then(Boolean, () => false))) {
      this.#ledger.violations.add('start accepted in vain: the stored input does not match the schema');
    }
  }

  async #stop(operation: Operation, kind: 'cancel' | 'terminate'): Promise<void> {
    const { id, choice } = operation;
    const starts = this.#ledger.sends.filter((send) => send.id === id && send.handles.length > 0);
    const usesHandle = this.#program.idReuse !== 'never' && choice % 3 === 0;
    const through = usesHandle ? starts[(choice / 3) % starts.length] : undefined;
    const handle = through?.handles[0] ?? this.#world.workflows.handle(NAME, id);
    const isSignalUnread = through?.message !== undefined && !this.#ledger.readers.has(through.message.label);
    const status = kind === 'cancel' ? 'cancelled' : 'terminated';
    this.#ledger.stops.push({ ...(await this.#describeCall(operation)), status, through, isSignalUnread });
    await this.#duringOutage(operation, () => handle[kind]());
  }

  /** Repeats to the fork a signal that it has copied. */
  async #fork(id: string): Promise<void> {
    const { workflows } = this.#world;
    const record = await this.#record(id);
    if (record === undefined) return;
    const earlier = (record.input as RunState).seen;
    const copied = this.#ledger.sends.findLast(
      ({ message }) =>
        message && !earlier.includes(message.label) && this.#ledger.readers.get(message.label)?.has(tokenOf(record)),
    )?.message;
    const forkId = `${FORK_ID_PREFIX}${this.#ledger.nextOrder()}`;
    const fork = await this.#world.settled(unlessRefused(workflows.fork(NAME, id, { id: forkId })));
    if (fork === undefined) return;
    // A start that was queued in an outage goes first, so the fork may be of a later run, which never had the signal.
    const isOfThatRun = tokenOf((await this.#record(fork.id))!) === tokenOf(record);
    if (copied !== undefined && isOfThatRun) {
      await this.#world.settled(fork.signal(copied.name, copied, { eventId: copied.eventId, requireRunning: false }));
    }
  }

  /** Another process cannot know of a copy on the topic, so it deletes only once the topic is empty. */
  async #delete({ id, choice }: Operation): Promise<void> {
    const { workflows, store } = this.#world;
    this.#mayHaveCopyOnTopic &&= this.#world.hasEventsOnTopic;
    const isElsewhere = choice % 2 === 0 && !this.#mayHaveCopyOnTopic;
    const deleting = isElsewhere ? store.delete({ name: NAME, id }) : unlessRefused(workflows.delete(NAME, id));
    if (await this.#world.settled(deleting)) this.#repeatable = this.#repeatable.filter((send) => send.id !== id);
  }

  /** Answers any open question, and leaves some of them to be answered again. */
  async #answer(operation: Operation): Promise<void> {
    const { questions } = this.#ledger;
    const at = operation.choice % questions.length;
    const [answer] = operation.choice % 7 < 2 ? [questions[at]] : questions.splice(at, 1);
    if (answer !== undefined) await this.#duringOutage(operation, () => answer(operation.choice >> 3));
  }

  async #duringOutage<T>({ outage }: Operation, call: () => Promise<T>): Promise<T | undefined> {
    this.#world.outage = outage;
    this.#mayHaveCopyOnTopic ||= outage === 'unanswered';
    // Only a start is published meanwhile. Any other call waits for the end of the outage.
    const ending = this.#world.clock.setTimer(OUTAGE_MS, () => (this.#world.outage = undefined));
    const result = await this.#world.settled(unlessRefused(call()));
    ending.cancel();
    this.#world.outage = undefined;
    return result;
  }

  async #describeCall({ id, outage }: Operation) {
    const record = await this.#record(id);
    const isCertain = outage === undefined && !this.#world.hasEventsOnTopic;
    const holder = isCertain ? ((record && tokenOf(record)) ?? 'none') : undefined;
    return { id, order: this.#ledger.nextOrder(), holder };
  }

  #record(id: string): Promise<WorkflowRecord | undefined> {
    return this.#world.store.get({ name: NAME, id });
  }
}
