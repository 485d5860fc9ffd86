// A provider that deduplicates by key, and scenarios around it.
import { checkSaga, type SagaRun, type SagaScenario } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow, type RunningStep, type StepOptions } from 'pulsework/workflow';
import { expect } from 'vitest';
import { z } from 'zod';

export class Provider {
  /** How many of each item the customer has. An item that was returned twice counts as negative. */
  readonly #counts = new Map<string, number>();
  readonly #keys = new Set<string>();

  get holdings(): Record<string, number> {
    return Object.fromEntries([...this.#counts].filter(([, count]) => count !== 0));
  }

  buy(item: string, key?: string): string {
    this.#add(item, 1, key);
    return item;
  }

  giveBack(item: string, key?: string): void {
    this.#add(item, -1, key);
  }

  #add(item: string, count: number, key: string | undefined): void {
    if (key !== undefined && this.#keys.has(key)) return;
    if (key !== undefined) this.#keys.add(key);
    this.#counts.set(item, (this.#counts.get(item) ?? 0) + count);
  }
}

export const workflow = <Result>(name: string, run: (flow: ExtendedFlow) => Promise<Result>) =>
  defineWorkflow({ name, version: 1, input: z.null(), run });

export const undoAt =
  (provider: Provider) =>
  (item: string, { idempotencyKey }: RunningStep) =>
    provider.giveBack(item, idempotencyKey);

/** A correct step, unless `options` introduce a mistake. */
export function buy(flow: ExtendedFlow, provider: Provider, item: string, options: StepOptions<string> = {}) {
  const run = ({ idempotencyKey }: RunningStep) => provider.buy(item, idempotencyKey);
  return flow.step(item, run, { compensate: undoAt(provider), ...options });
}

export const START = { afterMs: 0, workflow: 'order', id: 'A-1', start: null };

/** A completed order holds each of the items once, and any other that has ended holds nothing. */
export function holdsAllOrNothing(provider: Provider, ...items: string[]) {
  return ({ status }: SagaRun) => {
    if (status === 'stuck') return;
    const kept = status === 'completed' ? items : [];
    expect(provider.holdings).toEqual(Object.fromEntries(kept.map((item) => [item, 1])));
  };
}

export type Saga = (provider: Provider) => Pick<SagaScenario, 'definitions'> & Partial<SagaScenario>;

/** Without a `check` of its own, only the kit judges the saga. */
export const scenarioOf = (saga: Saga) => () => ({ events: [START], check: () => undefined, ...saga(new Provider()) });

export function failureOf(saga: Saga, only?: string): Promise<string> {
  return checkSaga(scenarioOf(saga), { only }).then(
    () => 'no failure',
    (error: unknown) => (error as Error).message,
  );
}
