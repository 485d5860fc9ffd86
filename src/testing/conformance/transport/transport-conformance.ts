// The conformance suite for `Transport` implementations. It works with any test runner.
import { withStableTitle, type CaseTitleFields } from '../case-titles.js';
import { accessModeCases } from './cases/access-mode-cases.js';
import { ackTimeoutCases } from './cases/ack-timeout-cases.js';
import { acknowledgementCases } from './cases/acknowledgement-cases.js';
import { administrationCases } from './cases/administration-cases.js';
import { batchCases } from './cases/batch-cases.js';
import { chunkCases } from './cases/chunk-cases.js';
import { clientDelayCases } from './cases/client-delay-cases.js';
import type { ConformanceCase } from './conformance-case.js';
import type { ConformanceHarness } from './conformance-harness.js';
import { ConformanceWorld } from './conformance-world.js';
import { contentCases } from './cases/content-cases.js';
import { deadLetterCases } from './cases/dead-letter-cases.js';
import { delayedDeliveryCases } from './cases/delayed-delivery-cases.js';
import { flowControlCases } from './cases/flow-cases.js';
import { keyOrderCases } from './cases/key-order-cases.js';
import { keySharedCases } from './cases/key-shared-cases.js';
import { negativeAckCases } from './cases/negative-ack-cases.js';
import { subscribeCases } from './cases/subscribe-cases.js';
import { publishCases } from './cases/publish-cases.js';
import { redeliveryCases } from './cases/redelivery-cases.js';
import { restartCases } from './cases/restart-cases.js';
import { retryLetterCases } from './cases/retry-letter-cases.js';
import { runtimeCases } from './cases/runtime-cases.js';
import { seekCases } from './cases/seek-cases.js';
import { settlementCases } from './cases/settlement-cases.js';
import { singleActiveConsumerCases } from './cases/single-active-cases.js';
import { topicCases } from './cases/topic-cases.js';
import { transactionCases } from './cases/transaction-cases.js';
import { transactionalAckCases } from './cases/transactional-ack-cases.js';
import { transactionalCumulativeCases } from './cases/transactional-cumulative-cases.js';
import { transactionalHandlerCases } from './cases/transactional-handler-cases.js';
import { unloadCases } from './cases/unload-cases.js';

/** Titles are unique. Cases share nothing: they may run in any order and at the same time. @advanced */
export const conformanceCases: readonly (ConformanceCase & Pick<CaseTitleFields, 'description'>)[] = [
  ...subscribeCases,
  ...acknowledgementCases,
  ...batchCases,
  ...chunkCases,
  ...publishCases,
  ...redeliveryCases,
  ...singleActiveConsumerCases,
  ...flowControlCases,
  ...keySharedCases,
  ...keyOrderCases,
  ...delayedDeliveryCases,
  ...seekCases,
  ...contentCases,
  ...topicCases,
  ...runtimeCases,
  ...unloadCases,
  ...retryLetterCases,
  ...negativeAckCases,
  ...deadLetterCases,
  ...clientDelayCases,
  ...ackTimeoutCases,
  ...settlementCases,
  ...administrationCases,
  ...accessModeCases,
  ...restartCases,
  ...transactionCases,
  ...transactionalAckCases,
  ...transactionalCumulativeCases,
  ...transactionalHandlerCases,
].map(withStableTitle);

/**
 * Runs one case and always closes the resources it opened.
 * @throws ConformanceFailure with the expected and actual values. Transport errors are rethrown.
 * @advanced
 */
export async function runConformanceCase(conformanceCase: ConformanceCase, harness: ConformanceHarness): Promise<void> {
  const world = new ConformanceWorld(harness, await harness.brokerBehaviour?.());
  try {
    await conformanceCase.run(world);
  } catch (error) {
    // A failure to close must not hide why the case failed.
    await world.close().catch(() => undefined);
    throw error;
  }
  await world.close();
}
