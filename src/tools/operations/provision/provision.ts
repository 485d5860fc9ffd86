// Creates an application's topics, subscriptions and grants through the admin API. It only ever adds.
import { ConfigurationError, TransportError, toError } from '../../../core/base/errors.js';
import { sleep } from '../../../core/base/async/waits.js';
import { systemClock } from '../../../system/system-clock.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import { toTopicUrlPath, type HttpWriteRequest } from '../../../pulsar/client/network/broker-http.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { httpStatusOf, isAdminAccessDenied, undefinedIfAbsent, undefinedIfAbsentOrDenied } from '../admin-answers.js';
import type { PulseworkConfig } from '../config.js';
import { PolicyReader } from '../doctor/topic-policies.js';
import { namespaceOf } from '../doctor/topic-uses.js';
import { TopicPolicyWriter, type NeededPolicy } from './policies.js';
import {
  neededResources,
  needsCompaction,
  type NeededSubscription,
  type NeededTopic,
  type ProvisionOptions,
} from './resources.js';
import { isScalableTopic, withDomain } from '../../../core/message/topic-name.js';
import { classicTopicExistsError } from '../../../pulsar/client/cluster/namesake-topics.js';
import { describeGuard, registerPermanently } from '../../../pulsar/client/cluster/permanent-registration.js';
import { fetchScalableStats, type ScalableSubscriptionStats } from '../../../pulsar/client/cluster/scalable-stats.js';

/** One resource that `provision` created or found. */
export interface ProvisionStep {
  /** A `policy` exempts a topic from inactive topic deletion, has a table's topic compacted, or lifts its backlog quota. */
  readonly kind: 'topic' | 'subscription' | 'policy' | 'grant';
  /** The full topic name, or the namespace of a namespace grant. */
  readonly target: string;
  /** The subscription name, the granted actions, or what the policy does. */
  readonly detail?: string | undefined;
  /** A `skipped` step needs manual work, which `detail` describes. */
  readonly status: 'created' | 'exists' | 'skipped';
}

const INITIAL_POSITION_JSON = {
  earliest: '{"ledgerId":-1,"entryId":-1,"partitionIndex":-1}',
  // Java's Long.MAX_VALUE, which a JavaScript number cannot hold.
  latest: '{"ledgerId":9223372036854775807,"entryId":9223372036854775807,"partitionIndex":-1}',
} as const;
const HTTP_CONFLICT = 409;
/** A broker applies policies and grants a moment after it has confirmed them. */
const VERIFY_DELAYS_MS: readonly number[] = [0, 50, 250, 1_000, 4_000];

/**
 * Creates the missing topics and subscriptions of an application, and exempts its topics from inactive topic deletion.
 * Reads back what it has created. Never deletes anything or removes a permission, so it is safe to repeat. Needs the transport's `adminUrl` and the
 * role of a tenant administrator.
 * @param onStep called after each step, so that a later failure does not hide the earlier changes.
 * @throws ConfigurationError; TransportError if the admin API fails, rejects a request or does not show its result.
 * @example
 * await provision(config, wireFromEnv(), { role: 'billing' });
 */
export async function provision(
  config: PulseworkConfig,
  transport: WireTransport,
  options: ProvisionOptions = {},
  onStep?: (step: ProvisionStep) => void,
): Promise<readonly ProvisionStep[]> {
  const { inspector } = transport.client;
  if (inspector.adminUrl === undefined) {
    throw new ConfigurationError([
      "provisioning needs the admin API; set PULSAR_ADMIN_URL to the cluster's HTTP address",
    ]);
  }
  const { topics: named, permissionsByNamespace } = await neededResources(config, options, transport);
  const provisioner = new Provisioner(inspector, onStep);
  for (const namespace of new Set(named.map(({ topic }) => namespaceOf(topic)))) {
    await provisioner.requireNamespace(namespace);
  }
  const topics: NeededTopic[] = [];
  for (const needed of named) {
    topics.push({ ...needed, topic: await provisioner.resolveMigratedTopicName(needed.topic) });
  }
  for (const topic of topics) {
    await (isScalableTopic(topic.topic)
      ? provisioner.createScalableTopic(topic)
      : provisioner.createClassicTopic(topic));
  }
  const { role } = options;
  if (role !== undefined) {
    for (const { topic, actions } of topics) await provisioner.grant(role, [...actions], topic, toTopicUrlPath(topic));
    for (const [name, actions] of permissionsByNamespace) {
      await provisioner.grant(role, actions, name, `namespaces/${name}`);
    }
  }
  return provisioner.steps;
}

class Provisioner {
  readonly steps: ProvisionStep[] = [];
  readonly #inspector: ClusterInspector;
  readonly #onStep: ((step: ProvisionStep) => void) | undefined;

  constructor(inspector: ClusterInspector, onStep: ((step: ProvisionStep) => void) | undefined) {
    this.#inspector = inspector;
    this.#onStep = onStep;
  }

  /** A missing namespace is not created, because it is usually a wrong name and its policies need a decision. */
  async requireNamespace(namespace: string): Promise<void> {
    await this.#inspector.adminRequest(`namespaces/${namespace}`).catch((error: unknown) => {
      if (httpStatusOf(error) !== 404) throw provisionError(`read the namespace ${namespace}`, error);
      const text = `the namespace ${namespace} does not exist; correct its name, or run: pulsar-admin namespaces create ${namespace}`;
      throw new TransportError('TOPIC_NOT_FOUND', text, { retriable: false });
    });
  }

  /** The `topic://` name if the topic was migrated. */
  async resolveMigratedTopicName(topic: string): Promise<string> {
    if (!topic.startsWith('persistent:')) return topic;
    const scalable = withDomain('topic', topic);
    const found = await this.#read(toTopicUrlPath(scalable))
      .catch(undefinedIfAbsentOrDenied)
      .catch((error: unknown) => Promise.reject(provisionError(`look up the topic ${topic}`, error)));
    if (found === undefined) return topic;
    await this.#inspector.connect([scalable]);
    // A separate scalable topic may have the same name.
    return (await this.#inspector.segmentsOf(topic)) === undefined ? topic : scalable;
  }

  async createScalableTopic({ topic, partitions = 1, subscriptions }: NeededTopic): Promise<void> {
    const path = toTopicUrlPath(topic);
    const isNew = (await this.#inspector.segmentsOf(topic)) === undefined;
    if (isNew && (await this.#inspector.hasClassicTopic(topic))) throw classicTopicExistsError(topic);
    await this.#runStep(
      { kind: 'topic', target: topic },
      () => this.#putIfAbsent(`${path}?numInitialSegments=${partitions}`),
      async () => (await this.#read(path)) !== undefined,
    );
    for (const [name, { startPosition }] of subscriptions) {
      const find = async (): Promise<ScalableSubscriptionStats | undefined> =>
        (await fetchScalableStats(this.#inspector, topic)).subscriptions[name];
      await this.#runStep(
        { kind: 'subscription', target: topic, detail: name },
        async () => {
          const known = await find();
          // Registering creates missing cursors at the earliest message.
          if (known === undefined && startPosition === 'latest' && !isNew) {
            return {
              status: 'skipped',
              detail: `"${name}" starts at the latest message; provision again after its first start`,
            };
          }
          const target = { topic, subscription: name };
          if ((await registerPermanently(this.#inspector, target)) !== 'permanent') {
            return { status: 'skipped', detail: describeGuard(target) };
          }
          return { status: known?.type === 'QUEUE' ? 'exists' : 'created' };
        },
        async () => (await find())?.type === 'QUEUE',
      );
    }
  }

  async createClassicTopic(needed: NeededTopic): Promise<void> {
    const { topic, partitions, subscriptions } = needed;
    const path = toTopicUrlPath(topic);
    await this.#runStep(
      { kind: 'topic', target: topic },
      () =>
        partitions === undefined
          ? this.#putIfAbsent(path)
          : this.#putIfAbsent(`${path}/partitions`, String(partitions)),
      // Only a persistent topic has a record of its own.
      async () => !topic.startsWith('persistent:') || (await this.#read(`${path}/partitions`)) !== undefined,
    );
    const policies = new TopicPolicyWriter(this.#inspector, topic);
    if (topic.startsWith('persistent:')) await this.#setPolicy(topic, policies.keepWhileInactive());
    for (const [name, subscription] of subscriptions) {
      for (const target of subscription.targets) await this.#createSubscription(target, name, subscription);
    }
    if (!needsCompaction(needed)) return;
    try {
      for await (const policy of policies.forTable()) await this.#setPolicy(topic, policy);
    } catch (error) {
      throw error instanceof TransportError ? error : provisionError(`read the policies of ${topic}`, error);
    }
  }

  /** Pulsar replaces the role's actions, so the request includes those that the role already has. */
  async grant(role: string, actions: readonly string[], target: string, path: string): Promise<void> {
    const readGranted = async (): Promise<readonly string[]> => {
      const permissions = (await this.#read(`${path}/permissions`)) as Record<string, string[]>;
      return new Map(Object.entries(permissions)).get(role) ?? [];
    };
    const suffices = (granted: readonly string[]): boolean => actions.every((action) => granted.includes(action));
    await this.#runStep(
      { kind: 'grant', target, detail: `${actions.join(',')} to ${role}` },
      async () => {
        const granted = await readGranted();
        if (suffices(granted)) return { status: 'exists' };
        const json = JSON.stringify([...new Set([...granted, ...actions])]);
        return this.#sendAdminWrite(`${path}/permissions/${encodeURIComponent(role)}`, { method: 'POST', json });
      },
      async () => suffices(await readGranted()),
    );
  }

  #createSubscription(
    target: string,
    name: string,
    { startPosition, isReplicated }: NeededSubscription,
  ): Promise<void> {
    const path = toTopicUrlPath(target);
    // The broker decodes this part of the path twice.
    const resource = `${path}/subscription/${encodeURIComponent(encodeURIComponent(name))}`;
    return this.#runStep(
      { kind: 'subscription', target, detail: name },
      async () => {
        const result = await this.#putIfAbsent(
          `${resource}?replicated=${isReplicated}`,
          INITIAL_POSITION_JSON[startPosition],
        );
        // A consumer would do this too, but a standby cluster has none.
        return isReplicated && result.status === 'exists' ? this.#replicate(target, name, resource) : result;
      },
      async () => ((await this.#read(`${path}/subscriptions`)) as readonly string[]).includes(name),
    );
  }

  /** The application runs without replication, so a broker that rejects it must not stop a deploy. */
  async #replicate(target: string, name: string, resource: string): Promise<StepResult> {
    // A reader caches its answers.
    const isReplicated = async (): Promise<boolean> =>
      (await new PolicyReader(this.#inspector).fetchSubscriptionStats(target, name))?.replicated === true;
    let problem = 'the broker does not replicate it';
    try {
      const wasReplicated = await isReplicated();
      // Sent in any case, because the statistics say nothing about a partition that lacks the subscription.
      await this.#sendAdminWrite(`${resource}/replicatedSubscriptionStatus`, { method: 'POST', json: 'true' });
      if (wasReplicated) return { status: 'exists' };
      if (await isReplicated()) return { status: 'created', detail: `replication of "${name}"` };
    } catch (error) {
      if (httpStatusOf(error) === undefined) throw error;
      problem = `it cannot be replicated: ${toError(error).message}`;
    }
    const fix = "check the role's rights and the broker's enableReplicatedSubscriptions";
    return { status: 'skipped', detail: `"${name}" exists, but ${problem}; ${fix}` };
  }

  #setPolicy(target: string, { detail, apply, isPresent }: NeededPolicy): Promise<void> {
    return this.#runStep({ kind: 'policy', target, detail }, apply, isPresent);
  }

  #read(path: string): Promise<unknown> {
    return this.#inspector.adminRequest(path);
  }

  #putIfAbsent(path: string, json?: string): Promise<StepResult> {
    return this.#sendAdminWrite(path, { method: 'PUT', json }).catch((error: unknown) => {
      if (httpStatusOf(error) !== HTTP_CONFLICT) throw error;
      return { status: 'exists' };
    });
  }

  async #sendAdminWrite(path: string, write: HttpWriteRequest): Promise<StepResult> {
    await this.#inspector.adminRequest(path, undefined, write);
    return { status: 'created' };
  }

  /** @param isPresent reads the resource back. */
  async #runStep(
    resource: Omit<ProvisionStep, 'status'>,
    apply: () => Promise<StepResult>,
    isPresent: () => Promise<boolean>,
  ): Promise<void> {
    const { kind, target, detail } = resource;
    const subject = `the ${kind} ${detail === undefined ? target : `"${detail}" on ${target}`}`;
    const result = await apply().catch((error: unknown) => Promise.reject(provisionError(`create ${subject}`, error)));
    if (result.status !== 'skipped') await verify(subject, isPresent);
    const step = { ...resource, ...result };
    this.steps.push(step);
    this.#onStep?.(step);
  }
}

type StepResult = Pick<ProvisionStep, 'status' | 'detail'>;

async function verify(subject: string, isPresent: () => Promise<boolean>): Promise<void> {
  for (const delayMs of VERIFY_DELAYS_MS) {
    await sleep(systemClock, delayMs);
    const isFound = await isPresent()
      .catch(undefinedIfAbsent)
      .catch((error: unknown) => Promise.reject(provisionError(`verify ${subject}`, error)));
    if (isFound === true) return;
  }
  const text = `the broker accepted ${subject}, but does not list it; check whether it was created under another name`;
  throw new TransportError('BROKER_ERROR', text, { retriable: false });
}

function provisionError(action: string, cause: unknown): TransportError {
  const text = `cannot ${action}: ${toError(cause).message}`;
  const status = httpStatusOf(cause);
  if (isAdminAccessDenied(cause)) {
    return new TransportError('NOT_ALLOWED', `${text}; provision as an administrator`, { retriable: false, cause });
  }
  if (status !== undefined) {
    return new TransportError('BROKER_ERROR', text, { retriable: status >= 500 || status === 429, cause });
  }
  return new TransportError('CONNECTION_LOST', `${text}; check PULSAR_ADMIN_URL`, { retriable: true, cause });
}
