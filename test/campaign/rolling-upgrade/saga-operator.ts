// Repairs the sagas during the upgrade and the rollback, within the rules of docs/upgrading.md.
import type { WorkflowClient } from '../../../src/workflow.js';
import type { SagaLedger } from './saga-ledger.js';
import { SAGA, type Plan } from './saga-workflows.js';
import { untilPassing } from './until-passing.js';

/** One round under the old fleet, and one after each of the six replacements. */
const ROUNDS = 7;
const SAGAS_PER_ROUND = 4;
/** Why a retry blocks at the refunded card, with and without an earlier step that runs again. */
const BLOCK_REASONS = [
  'the code goes on with the result of step "card", which an earlier run has compensated;',
  'the earlier run has a result for compensation of "card", but the code did not request it;',
];

export class SagaOperator {
  readonly #ledger: SagaLedger;
  readonly #release: WorkflowClient;
  readonly #checkout: WorkflowClient;
  readonly #ids: string[] = [];
  /** In the order of their retries. */
  readonly #retried: string[] = [];
  readonly #failed: Record<Plan, string[]> = { plain: [], 'stuck-refund': [], 'declined-card': [], 'scope-bug': [] };

  constructor(ledger: SagaLedger, release: WorkflowClient, checkout: WorkflowClient) {
    this.#ledger = ledger;
    this.#release = release;
    this.#checkout = checkout;
  }

  get counts() {
    return { retried: this.#retried.length, markedDone: this.#ids.length - this.#retried.length };
  }

  /** Call under the release, because a mixed fleet must not retry a run that the new release started. */
  async failSagas(): Promise<void> {
    await this.#fail('plain', ROUNDS * SAGAS_PER_ROUND);
    await this.#fail('stuck-refund', ROUNDS);
    await this.#fail('declined-card', 2);
    await this.#fail('scope-bug', 4);
  }

  /** The repairs that every fleet allows. */
  async repairRound(): Promise<void> {
    const ids = this.#failed.plain.splice(0, SAGAS_PER_ROUND);
    await this.#retry(this.#release, ids.slice(0, SAGAS_PER_ROUND / 2));
    await this.#retry(this.#checkout, ids.slice(SAGAS_PER_ROUND / 2));
    await this.#refundByHand(this.#failed['stuck-refund'].shift()!);
    await this.#require(ids, 'packed');
  }

  /** Retries the runs with scopes too. Half of the plain runs then end, and the others wait through the rollback. */
  async repairUnderNewFleet(): Promise<void> {
    const client = this.#checkout;
    const own = [...(await this.#start(client, 'plain', 2)), ...(await this.#start(client, 'declined-card', 2))];
    await this.#require(own, 'failed');
    await this.#retry(client, [...own, ...this.#failed['declined-card'].splice(0)]);
    await this.#retry(client, this.#failed['scope-bug'].splice(0, 2), 'card');
    await this.#retryThroughBlock(this.#failed['scope-bug'].splice(0));
    await this.#require(this.#retried, 'packed');
    // This signal makes an upgraded worker write to each history.
    await this.#signal(client, this.#retried, 'packed');
    await this.#require(this.#retried, 'collected');
    const early = this.#retried.filter((id, index) => id.startsWith('plain/') && index % 2 === 0);
    await this.#signal(client, early, 'collected');
    await this.#require(early, 'completed');
  }

  /** Returns the retried runs that wait for one of these signals. */
  async findWaiting(signals = ['packed', 'collected']): Promise<string[]> {
    const states = await Promise.all(this.#retried.map((id) => this.#stateOf(id)));
    return this.#retried.filter((_, index) => signals.includes(states[index]!));
  }

  /** Call under the release. Accepts the counts of retried runs in flight, and returns the violations. */
  async endSagas({ atUpgrade, atRollback }: { atUpgrade: number; atRollback: number }): Promise<string[]> {
    const waiting = await this.findWaiting();
    await this.#signal(this.#release, await this.findWaiting(['packed']), 'packed');
    await this.#signal(this.#release, waiting, 'collected');
    const violations = await untilPassing(() => this.#findOthers(this.#retried, 'completed'));
    for (const id of this.#ids) violations.push(...(await this.#ledger.findViolations(id, this.#retried.includes(id))));
    if (atUpgrade === 0) violations.push('no retried run was in flight at the upgrade');
    if (atRollback === 0) violations.push('no retried run was in flight at the rollback');
    return violations;
  }

  async #start(client: WorkflowClient, plan: Plan, count: number): Promise<string[]> {
    const ids = Array.from({ length: count }, (_, index) => `${plan}/${this.#ids.length + index}`);
    this.#ids.push(...ids);
    for (const id of ids) await client.start(SAGA.name, { id, input: plan });
    return ids;
  }

  async #fail(plan: Plan, count: number): Promise<void> {
    this.#failed[plan] = await this.#start(this.#release, plan, count);
    await this.#require(this.#failed[plan], plan === 'stuck-refund' ? 'stuck' : 'failed');
  }

  async #retry(client: WorkflowClient, ids: readonly string[], from?: string): Promise<void> {
    for (const id of ids) {
      await this.#ledger.correct(id);
      await client.retry(SAGA.name, id, { from });
      this.#retried.push(id);
    }
  }

  /** Without `from`, the retry blocks at the refunded card. Such a run must be repaired before a rollback. */
  async #retryThroughBlock(ids: readonly string[]): Promise<void> {
    await this.#retry(this.#checkout, ids);
    await this.#require(ids, 'blocked');
    for (const id of ids) {
      const { message = '' } = (await this.#checkout.describe(SAGA.name, id))?.error ?? {};
      if (!BLOCK_REASONS.some((reason) => message.startsWith(reason))) {
        throw new Error(`saga ${id} is blocked: ${message}`);
      }
      await this.#checkout.terminate(SAGA.name, id);
      await this.#checkout.retry(SAGA.name, id);
    }
  }

  async #refundByHand(id: string): Promise<void> {
    const [charge] = await this.#ledger.chargesOf(id, 'charge');
    await this.#ledger.refund(id, `manual refund of ${id}`, charge!);
    // A worker that ran the compensation again would now refund twice.
    await this.#ledger.correct(id);
    await this.#checkout.markDone(SAGA.name, id, 'debit');
    await this.#require([id], 'failed');
  }

  async #signal(client: WorkflowClient, ids: readonly string[], signal: string): Promise<void> {
    for (const id of ids) await client.handle(SAGA.name, id).signal(signal, null);
  }

  async #require(ids: readonly string[], state: string): Promise<void> {
    const violations = await untilPassing(() => this.#findOthers(ids, state));
    if (violations.length > 0) throw new Error(violations.join('; '));
  }

  async #findOthers(ids: readonly string[], state: string): Promise<string[]> {
    const states = await Promise.all(ids.map((id) => this.#stateOf(id)));
    return ids.flatMap((id, index) =>
      states[index] === state ? [] : `saga ${id} is at ${states[index]}, not ${state}`,
    );
  }

  /** Returns the run's status or, while it is running, the name of its wait. */
  async #stateOf(id: string): Promise<string> {
    const { status = 'missing', waits = [] } = (await this.#checkout.describe(SAGA.name, id)) ?? {};
    return status === 'running' ? (waits[0]?.name ?? status) : status;
  }
}
