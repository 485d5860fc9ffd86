// The topic policies that `provision` sets. A policy that a topic already has is the operator's decision, and stays.
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import { toTopicUrlPath } from '../../../pulsar/client/network/broker-http.js';
import { httpStatusOf, isAdminAccessDenied } from '../admin-answers.js';
import { COMPACTION_THRESHOLD_BYTES } from '../doctor/admin-commands.js';
import { endangersTable } from '../doctor/table-risks.js';
import { PolicyReader, type BacklogQuota, type BacklogQuotaType } from '../doctor/topic-policies.js';

export interface PolicyResult {
  readonly status: 'created' | 'exists' | 'skipped';
  readonly detail?: string | undefined;
}

export interface NeededPolicy {
  readonly detail: string;
  readonly apply: () => Promise<PolicyResult>;
  /** Reads the policy back. */
  readonly isPresent: () => Promise<boolean>;
}

const NO_INACTIVE_DELETION = {
  deleteWhileInactive: false,
  maxInactiveDurationSeconds: 60,
  inactiveTopicDeleteMode: 'delete_when_no_subscriptions',
};
const NO_QUOTA: BacklogQuota = { limitSize: -1, limitTime: -1, policy: 'producer_request_hold' };
/** The broker's answer when `topicLevelPoliciesEnabled` is false. */
const TOPIC_POLICIES_DISABLED_STATUS = 405;

export class TopicPolicyWriter {
  readonly #inspector: ClusterInspector;
  readonly #topic: string;

  constructor(inspector: ClusterInspector, topic: string) {
    this.#inspector = inspector;
    this.#topic = topic;
  }

  keepWhileInactive(): NeededPolicy {
    const resource = 'inactiveTopicPolicies';
    const apply = async (): Promise<PolicyResult> => {
      const own = (await this.#read(resource)) as { readonly deleteWhileInactive: boolean } | undefined;
      if (own === undefined) return this.#write(resource, NO_INACTIVE_DELETION);
      if (!own.deleteWhileInactive) return { status: 'exists' };
      return { status: 'skipped', detail: "the topic's own policy deletes it while it is inactive" };
    };
    return {
      detail: 'keep while inactive',
      apply: () => skipIfNotPossible(apply(), 'turn off inactive topic deletion'),
      isPresent: async () => (await this.#read(resource)) !== undefined,
    };
  }

  /** The policies of a table's topic. Apply each before asking for the next. @throws if a policy cannot be read. */
  async *forTable(): AsyncGenerator<NeededPolicy> {
    yield this.#compact();
    const reader = new PolicyReader(this.#inspector);
    const threshold = await reader.fetchCompactionThreshold(this.#topic, true);
    // This comes first, because the admin API hides the broker's default quotas once the topic has one of its own.
    const size = (await reader.policiesOf(this.#topic, true)).quotas?.destination_storage;
    if (size !== undefined && endangersTable('destination_storage', size, threshold)) {
      yield this.#liftQuota('destination_storage', 'size', threshold);
    }
    // Also without a quota today, because the namespace may get one later.
    yield this.#liftQuota('message_age', 'age', threshold);
  }

  #compact(): NeededPolicy {
    const resource = 'compactionThreshold';
    const isPresent = async (): Promise<boolean> => Number(await this.#read(`${resource}?applied=true`)) > 0;
    const apply = async (): Promise<PolicyResult> => {
      if (await isPresent()) return { status: 'exists' };
      if ((await this.#read(resource)) !== 0) return this.#write(resource, COMPACTION_THRESHOLD_BYTES);
      return { status: 'skipped', detail: "the topic's own policy turns automatic compaction off" };
    };
    return { detail: 'compact', apply: () => skipIfNotPossible(apply(), 'set a compaction threshold'), isPresent };
  }

  #liftQuota(type: BacklogQuotaType, measure: string, threshold: number | undefined): NeededPolicy {
    const readOwn = async (): Promise<BacklogQuota | undefined> =>
      ((await this.#read('backlogQuotaMap')) as Partial<Record<BacklogQuotaType, BacklogQuota>> | undefined)?.[type];
    const apply = async (): Promise<PolicyResult> => {
      const own = await readOwn();
      if (own === undefined) return this.#write(`backlogQuota?backlogQuotaType=${type}`, NO_QUOTA);
      if (!endangersTable(type, own, threshold)) return { status: 'exists' };
      const detail = `the topic's own backlog quota by ${measure} can delete the table's keys or block its producers`;
      return { status: 'skipped', detail };
    };
    return {
      detail: `no backlog quota by ${measure}`,
      apply: () => skipIfNotPossible(apply(), `remove any backlog quota by ${measure}`),
      isPresent: async () => (await readOwn()) !== undefined,
    };
  }

  #read(resource: string): Promise<unknown> {
    return this.#inspector.adminRequest(`${toTopicUrlPath(this.#topic)}/${resource}`);
  }

  async #write(resource: string, value: unknown): Promise<PolicyResult> {
    const write = { method: 'POST', json: JSON.stringify(value) } as const;
    await this.#inspector.adminRequest(`${toTopicUrlPath(this.#topic)}/${resource}`, undefined, write);
    return { status: 'created' };
  }
}

/** @param remedy what an administrator must do instead. */
function skipIfNotPossible(applying: Promise<PolicyResult>, remedy: string): Promise<PolicyResult> {
  return applying.catch((error: unknown) => {
    if (isAdminAccessDenied(error)) {
      return { status: 'skipped', detail: `the role may not set topic policies; ask an administrator to ${remedy}` };
    }
    if (httpStatusOf(error) !== TOPIC_POLICIES_DISABLED_STATUS) throw error;
    return { status: 'skipped', detail: `topic policies are off; ${remedy} on the namespace` };
  });
}
