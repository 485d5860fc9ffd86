// Selects the pending acknowledgement store: the metadata store for segments and scalable topics, and a log for other topics (T-43). Both
// register their participation in the metadata store.
import { LoggedPendingAckStore } from './logged-pending-ack-store.js';
import { MetadataPendingAckStore } from './metadata-pending-ack-store.js';
import type { PendingAckLogFactory } from './pending-ack-log.js';
import type { PendingAckSubscriptionId, PendingAckStore, PendingAckStoreProvider } from './pending-ack-store.js';
import { TxnParticipantAckStore } from './txn-participant-ack-store.js';
import { isSegmentTopic } from '../../../core/message/segment-topic-name.js';
import { isScalableTopic } from '../../../core/message/topic-name.js';
import type { TxnMetadataStore } from './txn-metadata-store.js';

export interface PendingAckBackends {
  readonly records: TxnMetadataStore;
  readonly logs: PendingAckLogFactory;
  /** Called with background errors. The failed operation is retried later. */
  readonly report: (error: Error) => void;
}

export class DispatchingPendingAckStoreProvider implements PendingAckStoreProvider {
  readonly #backends: PendingAckBackends;

  constructor(backends: PendingAckBackends) {
    this.#backends = backends;
  }

  async open(owner: PendingAckSubscriptionId): Promise<PendingAckStore> {
    const { records, logs, report } = this.#backends;
    if (isSegmentTopic(owner.topic) || isScalableTopic(owner.topic)) {
      return new MetadataPendingAckStore(records, owner, report);
    }
    const logged = new LoggedPendingAckStore(await logs.open(owner));
    return new TxnParticipantAckStore(logged, records, owner, report);
  }
}
