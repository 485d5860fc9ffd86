// The conformance suite for `Transport` implementations. It works with any test runner.
import { withStableTitle, type CaseTitleFields } from '../case-titles.js';
import { accessModeCases } from './access-mode-cases.js';
import { ackTimeoutCases } from './ack-timeout-cases.js';
import { acknowledgementCases } from './acknowledgement-cases.js';
import { administrationCases } from './administration-cases.js';
import { batchCases } from './batch-cases.js';
import { chunkCases } from './chunk-cases.js';
import { clientDelayCases } from './client-delay-cases.js';
import type { ConformanceCase } from './conformance-case.js';
import type { ConformanceHarness } from './conformance-harness.js';
import { ConformanceWorld } from './conformance-world.js';
import { contentCases } from './content-cases.js';
import { deadLetterCases } from './dead-letter-cases.js';
import { delayedDeliveryCases } from './delayed-delivery-cases.js';
import { flowControlCases } from './flow-cases.js';
import { keyOrderCases } from './key-order-cases.js';
import { keySharedCases } from './key-shared-cases.js';
import { negativeAckCases } from './negative-ack-cases.js';
import { subscribeCases } from './subscribe-cases.js';
import { publishCases } from './publish-cases.js';
import { redeliveryCases } from './redelivery-cases.js';
import { restartCases } from './restart-cases.js';
import { retryLetterCases } from './retry-letter-cases.js';
import { runtimeCases } from './runtime-cases.js';
import { seekCases } from './seek-cases.js';
import { settlementCases } from './settlement-cases.js';
import { singleActiveConsumerCases } from './single-active-cases.js';
import { topicCases } from './topic-cases.js';
import { transactionCases } from './transaction-cases.js';
import { transactionalAckCases } from './transactional-ack-cases.js';
import { transactionalCumulativeCases } from './transactional-cumulative-cases.js';
import { transactionalHandlerCases } from './transactional-handler-cases.js';
import { unloadCases } from './unload-cases.js';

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
