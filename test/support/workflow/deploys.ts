// Runs one workflow in virtual time, across deploys and retries.
import { minutes, seconds } from 'pulsework';
import { defineWorkflow, type ExtendedFlow, type WorkflowDefinition, type ExtendedHandle } from 'pulsework/workflow';
import { z } from 'zod';
import { readTopic } from '../../../src/testing/runtime/read-topic.js';
import { NO_SCANS } from './fleet-tools.js';
import type { VirtualFleet } from './virtual-fleet.js';

type Run = (flow: ExtendedFlow, input: never) => Promise<unknown>;

/** Defines the workflow "main", which declares the update "add". */
export function main(run: Run, options: object = {}): WorkflowDefinition {
  const defaults = { name: 'main', version: 1, input: z.any(), updates: { add: { input: z.any() } } };
  return defineWorkflow({ ...defaults, ...options, run: run as never }) as WorkflowDefinition;
}

export class Deployed {
  handle!: ExtendedHandle;
  readonly #fleet: VirtualFleet;

  constructor(fleet: VirtualFleet) {
    this.#fleet = fleet;
  }

  /** Replaces the worker. */
  async deploy(...definitions: WorkflowDefinition[]): Promise<void> {
    await this.#fleet.stopWorkers();
    this.handle = (await this.#fleet.worker(definitions, NO_SCANS)).handle('main', 'A');
    await this.#fleet.advanceBy(100);
  }

  async signal(name: string, payload?: unknown): Promise<void> {
    await this.handle.signal(name, payload);
    await this.#fleet.advanceBy(100);
  }

  /** Returns the answer, or the code of the error. */
  async update(input: unknown, updateId?: string, waitMs = 100): Promise<unknown> {
    const answer = this.handle.update('add', input, { updateId, timeoutMs: minutes(10) });
    return (
      await Promise.all([
        answer.catch((error: unknown) => (error as { code: string }).code),
        this.#fleet.advanceBy(waitMs),
      ])
    )[0];
  }

  async retry(options?: Parameters<ExtendedHandle['retry']>[0]): Promise<void> {
    await this.#fleet.during(this.handle.retry(options), 500);
  }

  /** Returns the result after `ms`, or else the status and the error. */
  async outcome(ms = seconds(3)): Promise<unknown> {
    await this.#fleet.advanceBy(ms);
    const { status, result, error } = (await this.handle.describe()) ?? {};
    return status === 'completed' ? result : `${status}: ${error?.message}`;
  }

  async published(topic: string): Promise<unknown[]> {
    const messages = await readTopic(this.#fleet.broker, this.#fleet.clock, topic, 'reader');
    return messages.map(({ payload }) => JSON.parse(Buffer.from(payload ?? []).toString()) as unknown);
  }
}

/** Starts the first definition with the id "A". */
export async function started(fleet: VirtualFleet, definitions: WorkflowDefinition[], input: unknown = null) {
  const deployed = new Deployed(fleet);
  fleet.broker.createSubscription('out', 'keep');
  deployed.handle = await (await fleet.worker(definitions, NO_SCANS)).start('main', { id: 'A', input });
  await fleet.advanceBy(100);
  return deployed;
}
