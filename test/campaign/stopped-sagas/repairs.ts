// Bulk retries and terminations with children. They are judged by the calls that the store accepts, not by the histories.
import { PulseworkError, Runtime, consoleLogger } from 'pulsework';
import type { TestFleet } from 'pulsework/testing';
import { WorkflowClient, type WorkflowStore } from 'pulsework/workflow';
import { sleep } from '../../../src/core/base/async/waits.js';
import { hasEnded } from '../../../src/core/formats/workflow-journal.js';
import { performBulkAction } from '../../../src/tools/operations/workflows/bulk-actions.js';
import { selectWorkflows } from '../../../src/tools/operations/workflows/bulk-selection.js';
import { WorkflowOperations } from '../../../src/tools/operations/workflows/workflow-operations.js';
import { storeWith } from '../../support/workflow/store-with.js';

export const repairCounts = { bulkRetries: 0, leftOut: 0, terminatedChildren: 0 };

export class Repairs {
  readonly store: WorkflowStore;
  readonly problems: string[] = [];
  /** The seeds of the runs that have accepted a cancellation. */
  readonly #cancelledSeeds = new Set<string>();
  /** The ids of the single retries that are in progress, which may revive a cancelled run. */
  readonly #singleRetries: string[] = [];

  constructor(inner: WorkflowStore) {
    this.store = storeWith(inner, {
      append: async (key, event, options) => {
        const [record, answer] = await Promise.all([inner.get(key), inner.append(key, event, options)]);
        if (event.kind === 'cancel' && answer === 'added' && record) this.#cancelledSeeds.add(record.seed);
        return answer;
      },
      restore: async (next) => {
        const { name, id, retries } = next.record;
        const isBulk = name === 'order' && retries !== undefined && !this.#singleRetries.includes(id);
        const isStored = await inner.restore(next);
        if (isStored && isBulk && this.#cancelledSeeds.has(next.replacesSeed ?? '')) {
          this.problems.push(`a bulk retry has revived the cancelled ${id}`);
        }
        return isStored;
      },
    });
  }

  async retry(client: WorkflowClient, id: string): Promise<void> {
    this.#singleRetries.push(id);
    await client.retry('order', id).finally(() => this.#singleRetries.splice(this.#singleRetries.indexOf(id), 1));
  }

  /** Does the work of `pulsework workflows retry-all order --yes` after each pause, in a process of its own. */
  retryAllRepeatedly(fleet: TestFleet, pausesMs: readonly number[]): Promise<void> {
    return fleet.operate(async ({ workflows }, transport) => {
      const runtime = await Runtime.start({ transport, handlers: [], logger: consoleLogger({ level: 'silent' }) });
      await WorkflowClient.connect({ runtime, store: workflows!.store, contracts: workflows!.definitions });
      for (const pauseMs of pausesMs) {
        await sleep(fleet.clock, pauseMs);
        await retryAll(new WorkflowOperations(runtime));
      }
      await runtime.close();
    });
  }

  async terminateWithChildren(client: WorkflowClient, id: string): Promise<void> {
    const before = await this.store.get({ name: 'order', id });
    await client.terminate('order', id, { children: true });
    const after = await this.store.get({ name: 'order', id });
    if (after?.status !== 'terminated' || after.seed !== before?.seed) return;
    for (const child of await this.store.list({ name: 'pay', limit: 1_000 })) {
      if (child.parentSeed !== after.seed) continue;
      if (!hasEnded(child.status)) this.problems.push(`${child.id} is ${child.status} after its termination`);
      if (child.status === 'terminated') repairCounts.terminatedChildren += 1;
    }
  }
}

async function retryAll(operations: WorkflowOperations): Promise<void> {
  try {
    const { workflows, leftOutCancelled = [] } = await selectWorkflows(operations, 'retry', { name: 'order' });
    repairCounts.leftOut += leftOutCancelled.length;
    const { completed } = await performBulkAction(operations, 'retry', workflows);
    repairCounts.bulkRetries += completed;
  } catch (error) {
    if (!(error instanceof PulseworkError) || !error.code.startsWith('STORE_')) throw error;
  }
}
