// `undone-results`: retries and forks of generated programs, judged by a ledger outside the product.
import pg from 'pg';
import * as core from 'pulsework';
import { postgresWorkflowStore } from 'pulsework/postgres';
import * as workflow from 'pulsework/workflow';
import { PostgresServer, postgresMissing } from '../../support/servers/postgres/postgres-server.js';
import { hasCommit, withReleasedBundle } from '../../support/workflow/released-package.js';
import { testCodec } from '../../support/workflow/test-codec.js';
import type { Campaign, Choices } from '../campaign.js';
import { isBlockedOnUndone, isSameAfterDeploy } from './differences.js';
import { BLOCKED_ON, play, type Fleet, type Outcome } from './play.js';
import { generateProgram, type Program } from './program.js';
import type { Build } from './workflows.js';

/** The last release that did not check undone results: 1.8.0. */
export const UNCHECKED_RELEASE = '561143c6';
const CURRENT: Build = { ...core, ...workflow };
const DEPLOY_DELAYS_MS = [0, 1_500, 3_500, 6_500, 30_000];

export class UndoneResultsCampaign implements Campaign {
  readonly name = 'undone-results';
  readonly says =
    'cancels, terminates, crashes, retries and forks generated programs; no run goes on with a compensated result, and nothing is compensated twice';
  readonly defaultRuns = 10_000;
  readonly choices = { check: ['ledger', 'old-ledger', 'deploys'], store: ['memory', 'postgres'] };
  /** The number of programs with each kind of outcome. */
  readonly counts = new Map<string, number>();
  #old: Build = CURRENT;
  #postgres: { readonly server: PostgresServer; readonly pool: pg.Pool } | undefined;

  async setUp({ check = 'ledger', store }: Choices): Promise<string | undefined> {
    if (check !== 'ledger') {
      if (!hasCommit(UNCHECKED_RELEASE)) return `it needs a clone that contains commit ${UNCHECKED_RELEASE}`;
      const load = async (url: string): Promise<Build> => (await import(url)) as Build;
      this.#old = await withReleasedBundle(UNCHECKED_RELEASE, load, ['index', 'workflow']);
    }
    if (store !== 'postgres') return undefined;
    const missing = postgresMissing();
    if (missing !== undefined) return missing;
    const server = await PostgresServer.start();
    this.#postgres = { server, pool: new pg.Pool({ connectionString: server.url }) };
    return undefined;
  }

  async run(seed: number, _minutes: number, { check }: Choices): Promise<readonly string[]> {
    const program = generateProgram(seed);
    const problems = await this.#check(program, seed, check);
    return problems.length === 0 ? [] : [...problems, `in ${JSON.stringify(program.body)}`];
  }

  summary(): string {
    return [...this.counts].map(([outcome, count]) => `${count} ${outcome}`).join(', ');
  }

  async tearDown(): Promise<void> {
    await this.#postgres?.pool.end();
    await this.#postgres?.server.stop();
  }

  #check(program: Program, seed: number, check: string | undefined): Promise<readonly string[]> {
    if (check === 'deploys') return this.#checkDeploy(program, seed);
    return this.#checkLedger(program, check === 'old-ledger' ? this.#old : CURRENT);
  }

  async #checkLedger(program: Program, build: Build): Promise<readonly string[]> {
    const outcome = await this.#play(program, { client: build, workers: [build] });
    this.#count(`ended ${outcome.events.at(-1)?.replace(/^\[(\w+).*/, '$1')}`);
    if (isBlockedOnUndone(outcome)) this.#count('blocked on an undone result at some point');
    const [before, last] = outcome.events.filter((event) => event.startsWith('[')).slice(-2);
    const isIncurable = last === before && last?.includes(BLOCKED_ON) === true;
    if (isIncurable) return [`a termination and a retry do not end the block: ${describe(outcome)}`];
    return outcome.violations.length === 0 ? [] : [describe(outcome)];
  }

  /** The old release retries. The control has the same restarts, but stays on that release. */
  async #checkDeploy(program: Program, seed: number): Promise<readonly string[]> {
    const old = this.#old;
    const afterMs = DEPLOY_DELAYS_MS[seed % DEPLOY_DELAYS_MS.length]!;
    const deploys = (build: Build) => [
      { name: 'upgrade', before: [old], after: [build] },
      { name: 'mixed fleet', before: [old, build], after: [build, old] },
      { name: 'rollback', before: [build], after: [old] },
    ];
    const playOn = (build: Build): Promise<Outcome> => {
      const { before, after } = deploys(build)[seed % 3]!;
      const next = { afterMs, workers: after };
      // The old release never waits for an operator at a step that a timeout has stopped.
      return this.#play(program, { client: old, workers: before, next, reader: build, onStepExhausted: 'fail' });
    };
    const control = await playOn(old);
    const outcome = await playOn(CURRENT);
    const isRight = control.violations.length === 0 && !(control.hasGoneOnWithRefund && isBlockedOnUndone(outcome));
    this.#count(
      isRight ? `right (${deploys(old)[seed % 3]!.name})` : 'used a refund or refunded twice on the old release',
    );
    if (outcome.events.at(-1)?.startsWith('query: order')) this.#count('answered a query after the end');
    const lostAnswer = outcome.events.at(-1) === 'query: no answer' && control.events.at(-1) !== 'query: no answer';
    const { before, after } = deploys(CURRENT)[seed % 3]!;
    const upgraded = { before: before.includes(CURRENT), after: after.includes(CURRENT) };
    const isHarmed = lostAnswer || (isRight && !isSameAfterDeploy(control, outcome, upgraded));
    return isHarmed ? [`control: ${describe(control)}`, `deploy: ${describe(outcome)}`] : [];
  }

  async #play(program: Program, fleet: Fleet): Promise<Outcome> {
    if (this.#postgres === undefined) {
      const store = workflow.memoryWorkflowStore();
      return play(program, fleet, { newStore: () => store });
    }
    const { pool } = this.#postgres;
    await pool.query('DROP SCHEMA IF EXISTS program CASCADE');
    const newStore = () => postgresWorkflowStore({ pool, schema: 'program' });
    return play(program, fleet, { newStore, codec: testCodec() });
  }

  #count(outcome: string): void {
    this.counts.set(outcome, (this.counts.get(outcome) ?? 0) + 1);
  }
}

function describe({ violations, events }: Outcome): string {
  return `${[...new Set(violations)].join('; ') || 'no violation'} (${events.join(', ')})`;
}
