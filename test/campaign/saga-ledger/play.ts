// Plays a story: first the faults, then the repair of the provider and the operator's answers. Audits after each part.
import { hours, minutes } from 'pulsework';
import { replayHistory } from 'pulsework/testing';
import type { WorkflowClient, WorkflowHistory, WorkflowRecord } from 'pulsework/workflow';
import { sleep } from '../../../src/core/base/async/waits.js';
import { JOURNAL_FORMAT_VERSION, hasEnded, type JournalEntry } from '../../../src/core/formats/workflow-journal.js';
import { current, type Release } from '../../support/workflow/two-releases.js';
import { ignoreRefusalAfterTimeout } from '../refused-cancellations.js';
import { judgePayments, orderIdOf, runsThatWaitUnseen, violationsOf, type Verdict } from './audit.js';
import { Fleet } from './fleet.js';
import type { Violation } from './ledger.js';
import { Operator, type Answer } from './operator.js';
import { WORKFLOW_TYPES, type FleetEvent, type Order, type Story } from './story.js';
import { sagaDefinitions, type SagaInput } from './workflows.js';

/** The release of each worker: at the start, and after each `deploy` event. The last phase repeats. */
export type Rollout = readonly (readonly Release[])[];

export interface Outcome {
  readonly violations: readonly Violation[];
  /** The verdict on each payment at the first audit, which leaves payments to stuck runs. */
  readonly verdicts: readonly Verdict[];
  readonly answers: readonly Answer[];
  readonly histories: readonly WorkflowHistory[];
}

/** After the last fault of a story, and long enough for a step to use up its attempts. */
const REPAIR_AT_MS = minutes(100);
/** A remote request that nobody answers is repeated after an hour. */
const MAX_UNSEEN_WAIT_MS = hours(3);
/** "About an hour", with room for jitter. */
const MIN_RETRY_SPAN_MS = minutes(40);
const PAUSE_MS = minutes(2);
const MAX_OPERATOR_ROUNDS = 40;

export async function play(story: Story, rollout: Rollout): Promise<Outcome> {
  const fleet = new Fleet(story.orders);
  try {
    return await new Performance(fleet, story, rollout).play();
  } finally {
    fleet.close();
  }
}

export async function startOrder(client: WorkflowClient, { id, type, runs }: Order): Promise<void> {
  const hasGracePeriod = type === 'timed-order-with-grace';
  const input: SagaInput = { orderId: id, runs, carried: [], paidAbove: [], hasGracePeriod };
  await client.start(type, { id, input });
}

class Performance {
  readonly #fleet: Fleet;
  readonly #story: Story;
  readonly #rollout: Rollout;
  readonly #violations: Violation[] = [];
  #phase = 0;

  constructor(fleet: Fleet, story: Story, rollout: Rollout) {
    this.#fleet = fleet;
    this.#story = story;
    this.#rollout = rollout;
  }

  async play(): Promise<Outcome> {
    const fleet = this.#fleet;
    await fleet.deploy(this.#rollout[0]!);
    await this.#meetFaults(await fleet.connectClient(this.#rollout[0]![0]!));
    fleet.provider.repair();

    const client = await fleet.connectClient(current);
    const operator = new Operator(client, fleet.provider.ledger, this.#story.operatorSeed);
    await this.#keepCurrentWorkerIfNeeded(client);
    await this.#waitUntilQuiet();
    const verdicts = await this.#audit();
    await this.#answerQuestions(operator, () => this.#waitUntilQuiet());
    await this.#audit();

    const records = await this.#records();
    const histories = await Promise.all(records.map(({ name, id }) => client.history(name, id)));
    for (const history of histories) await this.#checkEnd(history);
    for (const answer of operator.answers) this.#checkQuestion(answer);
    const violations = [...fleet.provider.ledger.violations, ...this.#violations];
    return { violations, verdicts, answers: operator.answers, histories };
  }

  async #meetFaults(client: WorkflowClient): Promise<void> {
    const { clock } = this.#fleet;
    const startMs = clock.now();
    const advanceTo = (atMs: number) => clock.advanceBy(Math.max(0, startMs + atMs - clock.now()));
    await this.#fleet.run(Promise.all(this.#story.orders.map((order) => startOrder(client, order))));
    const cancellations = this.#story.orders.map(async ({ id, type, cancelAtMs }) => {
      if (cancelAtMs === undefined) return;
      await sleep(clock, cancelAtMs);
      const cancel = () => client.cancel(type, id, { eventId: 'customer' }).then(() => true, isAnswer);
      while (!(await cancel())) await sleep(clock, 1_000);
    });
    const cancelled = Promise.allSettled(cancellations);

    for (const event of this.#story.events) {
      await advanceTo(event.atMs);
      await this.#apply(event);
    }
    await advanceTo(REPAIR_AT_MS);
    await this.#fleet.run(cancelled);
    await Promise.all(cancellations);
  }

  async #apply(event: FleetEvent): Promise<void> {
    switch (event.kind) {
      case 'crash':
        return this.#fleet.crashAndRestart(event.worker);
      case 'restart':
        return this.#fleet.restart(event.worker);
      case 'database outage':
        return this.#fleet.isolateDatabaseFor(event.forMs);
      case 'deploy':
        this.#phase = Math.min(this.#phase + 1, this.#rollout.length - 1);
        return this.#fleet.deploy(this.#rollout[this.#phase]!);
    }
  }

  /** The upgrade page asks for one worker of this release while a run has a journal format that the last one lacks. */
  async #keepCurrentWorkerIfNeeded(client: WorkflowClient): Promise<void> {
    const releases = this.#rollout[this.#phase]!;
    if (releases.includes(current)) return;
    const open = (await this.#records()).filter(({ status }) => !hasEnded(status));
    const histories = await Promise.all(open.map(({ name, id }) => client.history(name, id)));
    const isNew = (entry: JournalEntry) => entry.kind === 'command' && entry.format === JOURNAL_FORMAT_VERSION;
    if (histories.some(({ journal }) => journal.some(isNew))) await this.#fleet.deploy([current, ...releases.slice(1)]);
  }

  async #waitUntilQuiet(): Promise<void> {
    for (let waitedMs = 0; waitedMs < MAX_UNSEEN_WAIT_MS; waitedMs += PAUSE_MS) {
      await this.#fleet.clock.advanceBy(PAUSE_MS);
      if (runsThatWaitUnseen(await this.#records()).length === 0) return;
    }
  }

  async #answerQuestions(operator: Operator, wait: () => Promise<void>): Promise<void> {
    for (let round = 0; round < MAX_OPERATOR_ROUNDS; round++) {
      const stuck = (await this.#records()).filter(({ status }) => status === 'stuck');
      if (stuck.length === 0) return;
      for (const record of stuck) {
        await this.#fleet
          .run(operator.answer(record))
          .catch((error: unknown) => this.#addFault(record, `rejects a truthful answer: ${String(error)}`));
      }
      await wait();
    }
  }

  async #audit(): Promise<readonly Verdict[]> {
    const records = await this.#records();
    for (const record of runsThatWaitUnseen(records)) {
      this.#addFault(record, `is ${record.status}, and no run of its order is stuck`);
    }
    const verdicts = judgePayments(this.#fleet.provider.ledger, records);
    this.#violations.push(...violationsOf(verdicts));
    return [...verdicts.values()];
  }

  async #checkEnd(history: WorkflowHistory): Promise<void> {
    const { record } = history;
    const blockedBy = this.#fleet.blockedRuns.get(record.id);
    if (blockedBy !== undefined) this.#addFault(record, `was blocked: ${blockedBy}`);
    if (!hasEnded(record.status)) this.#addFault(record, `is still ${record.status} after the operator's answers`);

    const definitions = sagaDefinitions({ release: current, clock: this.#fleet.clock }, this.#fleet.provider);
    const definition = definitions.find(({ name }) => name === record.name)!;
    await replayHistory(definition, history).catch((error: unknown) =>
      this.#addFault(record, `does not replay: ${String(error)}`),
    );
  }

  #checkQuestion({ record, openQuestions, question }: Answer): void {
    const { kind, stepName, idempotencyKey: key } = question;
    const subjects = openQuestions.map(({ idempotencyKey, child }) => idempotencyKey ?? child?.id);
    const namesOne = subjects.some((subject) => subject !== undefined && record.error?.message.includes(subject));
    if (!namesOne) this.#addFault(record, `has an error that names no key or child: ${record.error?.message}`);
    if (key === undefined) return;

    const triedForMs = this.#fleet.provider.triedForMs(key);
    // The handler's own policy decides when a remote request becomes a dead letter.
    const hasOwnPolicy = kind === 'unknown-effect' || stepName.startsWith('throwing remote');
    if (!hasOwnPolicy && triedForMs < MIN_RETRY_SPAN_MS) {
      this.#addFault(record, `gave up on ${stepName} (${kind}) after ${triedForMs} ms`);
    }
  }

  #addFault(record: WorkflowRecord, text: string): void {
    this.#violations.push({ orderId: orderIdOf(record), kind: 'fault', text: `${record.id} ${text}` });
  }

  async #records(): Promise<readonly WorkflowRecord[]> {
    const lists = await Promise.all(WORKFLOW_TYPES.map((name) => this.#fleet.store.list({ name, limit: 1_000 })));
    return lists.flat();
  }
}

/** A customer repeats a cancellation that a database outage has rejected. */
function isAnswer(error: unknown): boolean {
  // The client may be that of another release, with its own error classes.
  if (String((error as { code?: unknown }).code).startsWith('STORE_')) return false;
  ignoreRefusalAfterTimeout(error);
  return true;
}
