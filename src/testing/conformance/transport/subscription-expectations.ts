// Assertions that a subscription delivers certain messages and no others.
import type { ConformanceWorld, TestSubscriptionOptions } from './conformance-world.js';
import type { TestSubscription } from './test-subscription.js';

/** Asserts that these payloads arrive in order, and nothing after them. */
export async function expectOnlyPayloads(subscription: TestSubscription, ...texts: readonly string[]): Promise<void> {
  if (texts.length > 0) await subscription.expectTexts(...texts);
  await subscription.expectQuiet();
}

/** Asserts that a new consumer receives these payloads and no others. */
export async function expectNewConsumerReceives(
  world: ConformanceWorld,
  topics: string | readonly string[],
  texts: readonly string[],
  options?: TestSubscriptionOptions,
): Promise<void> {
  await expectOnlyPayloads(await world.subscribe(topics, options), ...texts);
}
