// Deploys under a running workflow, and retries it until it completes. What its code has seen and its callers have been
// told must stay true, and each effect must exist once. It uses only the public API and no model of the engine.
import { Runtime, days, seconds } from 'pulsework';
import { EmbeddedBroker, embedded } from 'pulsework/embedded';
import { FakeClock, replayHistory } from 'pulsework/testing';
import { Workflows, memoryWorkflowStore, type ExtendedHandle } from 'pulsework/workflow';
import { readTopic } from '../../../src/testing/runtime/read-topic.js';
import { scattered } from '../../support/seeded.js';
import { isAccepted } from '../refused-retries.js';
import { generateChanges, type Action, type ChangesProgram, type Line } from './changes-program.js';
import { ChangesLedger, changingWorkflows, type Outcome } from './changes-workflow.js';

const MAX_ROUNDS = 60;
const ignore = (): void => undefined;

/** How many retries were blocked with a reason. */
export const refusals = { count: 0 };

/** @returns the violations. The text before the colon names the rule. */
export function runChanges(seed: number): Promise<readonly string[]> {
  return new ChangesWorld(seed).run();
}

class ChangesWorld {
  readonly #clock = new FakeClock();
  readonly #broker = new EmbeddedBroker({ clock: this.#clock });
  readonly #ledger = new ChangesLedger();
  readonly #seed: number;
  readonly #program: ChangesProgram;
  readonly #violations: string[] = [];
  readonly #signals: number[] = [];
  readonly #answers = new Map<number, 'confirmed' | 'refused' | 'rejected'>();
  #isRefused = false;
  #signalsToSend: number;
  #calls = 0;
  #handle!: ExtendedHandle;

  constructor(seed: number) {
    this.#seed = seed;
    this.#program = generateChanges(seed);
    this.#signalsToSend = this.#program.lanes.flat().filter(({ kind }) => kind === 'signal').length;
  }

  async run(): Promise<readonly string[]> {
    const clock = this.#clock;
    const logger = { debug: ignore, info: ignore, warn: ignore, error: ignore };
    const transport = embedded({ broker: this.#broker });
    for (const topic of ['out', 'reports']) this.#broker.createSubscription(topic, 'keep');
    const runtime = await this.#settled(
      Runtime.start({ transport, handlers: [], logger, random: scattered(this.#seed) }),
    );
    try {
      const { main, definitions } = changingWorkflows(this.#program, this.#ledger, clock);
      const options = { runtime, store: memoryWorkflowStore(), definitions, leaseMs: days(1), scanIntervalMs: days(1) };
      const workflows = await this.#settled(Workflows.start(options));
      // An instance needs its schema on every replay, so that schema must not expire.
      const extra = [{}, { untilMs: clock.now() + 200 }, { price: 7 }, {}][this.#seed % 4];
      this.#handle = await this.#settled(workflows.start('main', { id: 'A', input: { round: 1, ...extra } }));
      for (const { afterMs, action } of this.#program.actions) {
        await clock.advanceBy(afterMs);
        if ((await this.#recover()) === 'running') await this.#act(action);
      }
      const outcome = await this.#complete();
      if (outcome === undefined) {
        this.#checkRepeats();
        return this.#violations;
      }
      await this.#checkPast(outcome);
      await this.#checkEffects(outcome);
      if (this.#seed % 10 === 0) {
        await replayHistory(main, await this.#handle.history()).catch((error: unknown) =>
          this.#violate('history does not replay', error),
        );
      }
      return this.#violations;
    } finally {
      await Promise.all([runtime.close(), clock.advanceBy(seconds(60))]);
    }
  }

  async #act(action: Action): Promise<void> {
    const n = ++this.#calls;
    if (action === 'deploy') this.#ledger.deploy += 1;
    else if (action === 'cancel') await this.#settled(this.#handle.cancel());
    else if (action === 'pay' || action === 'go') {
      if (action === 'go' && this.#signalsToSend-- <= 0) return;
      this.#signals.push(n);
      await this.#settled(this.#handle.signal(action, { n }, { requireRunning: false }));
    } else {
      const input = { n, isSlow: action === 'add slowly' };
      void this.#handle.update('add', input, { timeoutMs: seconds(20) }).then(
        (told) => {
          this.#answers.set(n, 'confirmed');
          this.#ledger.expose(told as Outcome['facts']);
        },
        (error: unknown) => {
          const { code } = error as { code: string };
          if (code === 'WORKFLOW_VALUE_INVALID') this.#answers.set(n, 'rejected');
          else if (code === 'WORKFLOW_STEP_FAILED' || code === 'ILLEGAL_STATE') this.#answers.set(n, 'refused');
        },
      );
      await this.#clock.advanceBy(0);
    }
  }

  /** Does what an operator would: retries a workflow that has ended, and deploys the fix of a bug. */
  async #recover(): Promise<string | undefined> {
    const { status, error } = (await this.#handle.describe()) ?? {};
    if (status === 'failed' || status === 'cancelled') {
      // Callers read their answers, and children end.
      await this.#clock.advanceBy(seconds(1));
      this.#ledger.deploy += this.#ledger.count('retry') % 2;
      const retried = isAccepted(this.#handle.retry({ keepFinished: true }));
      let isDone = false;
      retried.finally(() => (isDone = true)).catch(ignore);
      await this.#clock.advanceBy(0);
      await this.#clock.advanceUntil(() => isDone, { stepMs: 200, maxMs: seconds(20) });
      this.#isRefused = !(await retried);
    } else if (status === 'blocked' && !this.#ledger.hasFix && error?.message.includes('a bug') === true) {
      await this.#clock.advanceBy(300);
      this.#ledger.hasFix = true;
      await this.#settled(this.#handle.signal('wake', undefined, { requireRunning: false }));
    }
    return (await this.#handle.describe())?.status;
  }

  async #complete(): Promise<Outcome | undefined> {
    for (let round = 0; round < MAX_ROUNDS; round++) {
      await this.#recover();
      if (this.#isRefused) {
        refusals.count += 1;
        this.#checkRepeats();
        return undefined;
      }
      const { status, waits = [], result, error } = (await this.#handle.describe()) ?? {};
      if (status === 'completed') return result as Outcome;
      if (status === 'blocked' && (this.#ledger.hasFix || error?.message.includes('a bug') !== true)) {
        this.#judgeBlock(error?.message);
        return undefined;
      }
      if (status === 'running' && waits.some(({ name }) => name === 'close')) {
        await this.#settled(this.#handle.signal('close', undefined, { requireRunning: false }));
      } else if (status === 'running' && this.#signalsToSend > 0) await this.#act('go');
      await this.#clock.advanceBy(600);
    }
    this.#violate('never completes', await this.#handle.timeline());
    return undefined;
  }

  /** After caught failures, a retry may be unable to tell whether work would repeat. It must then say so. */
  #judgeBlock(message: string | undefined): void {
    if (this.#catchesFailures && message?.includes('retry it with "from"') === true) refusals.count += 1;
    else this.#violate(`blocked by ${blockCause(message)}`, message);
  }

  async #checkPast({ facts, signals, updates }: Outcome): Promise<void> {
    const ledger = this.#ledger;
    ledger.expose(facts);
    for (const fact of new Set(ledger.contradictions)) this.#violate(`${kindOf(fact)} changed`, fact);
    if (String(signals.toSorted((a, b) => a - b)) !== String(this.#signals)) {
      this.#violate('signal lost or repeated', signals);
    }
    for (const [n, answer] of this.#answers) {
      if (updates.filter((each) => each === n).length !== Number(answer === 'confirmed')) {
        this.#violate(`${answer} update contradicted`, n);
      }
    }
    const history = JSON.stringify((await this.#handle.history()).journal);
    for (const [n, answer] of this.#answers) {
      if (answer === 'rejected' && history.includes(`{"n":${n},`)) this.#violate('rejected update stored', n);
    }
  }

  async #checkEffects({ facts }: Outcome): Promise<void> {
    const ledger = this.#ledger;
    const lines = this.#program.lanes.flat();
    const expected = ['report shipped', 'published report shipped', ...lines.flatMap((line) => effectsOf(line, facts))];
    if (this.#program.firstRoundFailures !== undefined) expected.push('invoice', 'load');
    for (const { id, kind } of lines) {
      if (kind === 'step' && facts[`result ${id}`] !== id) this.#violate('result of another step', id);
      if (kind === 'child' && facts[`child result ${id}`] !== 2) this.#violate('child result unparsed', id);
    }
    for (const topic of ['out', 'reports']) {
      for (const { payload } of await readTopic(this.#broker, this.#clock, topic, 'reader')) {
        ledger.add(`published ${String(JSON.parse(Buffer.from(payload ?? []).toString()))}`);
      }
    }
    for (const effect of expected) if (!ledger.effects.get(effect)) this.#violate(`${kindOf(effect)} skipped`, effect);
    this.#checkRepeats();
  }

  get #catchesFailures(): boolean {
    return this.#program.lanes.flat().some(({ kind }) => kind === 'caught');
  }

  #checkRepeats(): void {
    for (const [effect, count] of this.#ledger.effects) {
      if (count > 1 && !effect.endsWith('report failed')) this.#violate(`${kindOf(effect)} doubled`, effect);
    }
  }

  #violate(rule: string, evidence: unknown): void {
    this.#violations.push(`${rule}: ${String(evidence)} in ${JSON.stringify(this.#program)}`);
  }

  async #settled<T>(work: Promise<T>): Promise<T> {
    return (await Promise.all([work, this.#clock.advanceBy(0)]))[0];
  }
}

function effectsOf(line: Line, facts: Outcome['facts']): readonly string[] {
  const { id, kind } = line;
  if (kind === 'step' || kind === 'detour') return [kind === 'step' ? `step ${id}` : `step join ${id}`];
  if (kind === 'caught') {
    const done = line.tries.flatMap((_, at) =>
      facts[`try ${id}/${at}`] === 'fulfilled' ? `step try ${id}/${at}` : [],
    );
    return done.length < line.tries.length && line.reaction === 'fallback' ? [...done, `step fallback ${id}`] : done;
  }
  if (kind === 'publish') return [`published publish ${id}`];
  if (kind === 'child') return [`child page ${id}/1`, `child page ${id}/2`];
  return kind === 'patch' && line.change === 'step' && facts[`patch ${id}`] === true ? [`step added ${id}`] : [];
}

/** Drops the id from the name of a fact or effect. */
function kindOf(name: string): string {
  return name.replace(/ [\d./]+$/, '');
}

function blockCause(message = ''): string {
  if (message.includes('a bug')) return 'a bug that was patched';
  return message.includes('schema') ? 'a schema' : 'a permitted change';
}
