// Checks an application against a cluster without changing the cluster.
import { isForbiddenReaderText } from '../../../core/base/broker-texts.js';
import { isQuotaExceeded, subcodeOf } from '../../../core/base/error-subcodes.js';
import { PulseworkError, toError } from '../../../core/base/errors.js';
import type { HandlerPlan } from '../../../handlers/plan/handler-plan.js';
import { planStart } from '../../../handlers/plan/start-checks.js';
import type { ClusterInspector } from '../../../pulsar/client/cluster/cluster-inspector.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { planApplication } from '../application-plan.js';
import { resolveFullTopicName, runtimeOptionsOf, type PulseworkConfig } from '../config.js';
import { describeSelection, resolveSelection } from '../selection.js';
import { databaseFindings } from './database-findings.js';
import {
  adminFailureFinding,
  createFinding,
  createNote,
  optionalIfSkipped,
  withPassedChecks,
  type Finding,
} from './finding.js';
import { forbiddenReadersFinding } from './forbidden-readers.js';
import { exceedsBlockingQuota, fullTopicError, fullTopicWarning, hasBlockingQuota } from './full-topics.js';
import { missingRetentionFindings } from './missing-retention.js';
import { producerLimitFindings } from './producer-limit-findings.js';
import { replicationFindings } from './replication-findings.js';
import { inactiveDeletionFinding, retentionFindings } from './retention-checks.js';
import { routingFindings } from './routing-findings.js';
import { schemaFinding } from './schema-findings.js';
import { findTableRisks } from './table-risks.js';
import { PolicyReader, type TopicPolicies } from './topic-policies.js';
import {
  requiredActionsOf,
  namespaceOf,
  patternNamespace,
  sourceTopics,
  isInput,
  listStatusTopicUses,
  listTableUses,
  listTopicUses,
  unconsumedRetryTopics,
  listWorkflowOutputUses,
  type TopicUse,
} from './topic-uses.js';
import { isNonPersistentTopic, isScalableTopic } from '../../../core/message/topic-name.js';
import { adminCommandGroupAndName, createScalableTopicCommand } from './admin-commands.js';
import { namesakeFinding, scalableTopicFindings } from './scalable-topic-findings.js';

const PASSED_CHECK_MESSAGES = {
  connection: 'the brokers are reachable',
  permissions: 'the broker denied no request',
  topics: 'every topic exists or is created on first use',
  schemas: 'no codec conflicts with a registered schema',
  transactions: 'no handler needs transactions that the cluster lacks',
  retention: 'no policy deletes retries, dead letters or idle topics',
} as const;

/**
 * Checks the connection, permissions, topics, schemas, transactions, retention and PostgreSQL stores. Policies need
 * the transport's `adminUrl`. If the connection fails, that is the only finding.
 * @param onTopic called before each topic is checked.
 * @throws ConfigurationError listing every problem with the config.
 * @example
 * const errors = (await diagnose(config, wireFromEnv())).filter(({ status }) => status === 'error');
 */
export async function diagnose(
  config: PulseworkConfig,
  transport: WireTransport,
  onTopic?: (topic: string) => void,
): Promise<readonly Finding[]> {
  const { plans, droppedTriggers, tables, topics } = planApplication(config);
  planStart(runtimeOptionsOf(config, transport));
  const selection = resolveSelection(config);
  const doctor = new Doctor(transport);
  try {
    await transport.client.inspector.connect([
      ...topics.keys(),
      resolveFullTopicName({ namespace: config.namespace }, 'lookup'),
    ]);
  } catch (error) {
    return [connectionFinding(toError(error))];
  }
  const uses: TopicUse[] = [];
  for (const plan of plans) {
    if (droppedTriggers.includes(plan.name) && (await doctor.warnIfTopicRetired(plan))) continue;
    uses.push(...listTopicUses(plan, await doctor.resolveSourceTopics(plan)));
    if (plan.transactional !== undefined) {
      await doctor.checkTransactions(plan.name, plan.spec.topics.some(isScalableTopic));
    }
  }
  doctor.uses = [...uses, ...listTableUses(tables), ...listWorkflowOutputUses(config), ...listStatusTopicUses(config)];
  for (const use of doctor.uses) {
    onTopic?.(use.topic);
    await doctor.checkTopic(use);
  }
  for (const use of unconsumedRetryTopics(uses)) await doctor.checkLeftoverRetries(use);
  await doctor.checkReplication(config, plans);
  return [
    ...doctor.report(),
    ...routingFindings(plans),
    ...(await producerLimitFindings(
      config,
      uses.map(({ topic }) => topic),
      transport.client.inspector,
    )),
    ...(await databaseFindings(config, plans)),
    ...(selection === undefined
      ? []
      : [createNote('topics', `the whole application was checked, but with "only" ${describeSelection(selection)}`)]),
  ];
}

function connectionFinding(error: Error): Finding {
  if (subcodeOf(error) === 'CONNECTION_LIMIT_REACHED') {
    const fix = 'close other clients, or raise brokerMaxConnections or brokerMaxConnectionsPerIp on the broker';
    return createFinding('connection', 'error', `the broker's connection limit is full: ${error.message}`, fix);
  }
  const fix = hasCode(error, 'AUTHENTICATION_FAILED')
    ? 'check PULSAR_TOKEN or the other credentials'
    : 'check PULSAR_URL and the PULSAR_TLS_* variables, and that the broker is running';
  return createFinding('connection', 'error', error.message, fix);
}

class Doctor {
  /** How the whole application uses its topics. Set it before the first `checkTopic`. */
  uses: readonly TopicUse[] = [];
  readonly #transport: WireTransport;
  readonly #inspector: ClusterInspector;
  readonly #policies: PolicyReader;
  /** By check and message, because handlers share topics. */
  readonly #findings: Map<string, Finding> = new Map();

  constructor(transport: WireTransport) {
    this.#transport = transport;
    this.#inspector = transport.client.inspector;
    this.#policies = new PolicyReader(this.#inspector);
  }

  report(): Finding[] {
    return withPassedChecks([...this.#findings.values()], PASSED_CHECK_MESSAGES);
  }

  async resolveSourceTopics(plan: HandlerPlan): Promise<readonly string[]> {
    const namespace = patternNamespace(plan);
    if (namespace === undefined) return plan.spec.topics;
    try {
      const topics = await sourceTopics(plan, this.#transport);
      if (topics.length === 0 && (await this.#checkNamespace(`persistent://${namespace}/lookup`))) {
        this.#addFinding(
          'topics',
          'warning',
          `no topic matches the pattern of "${plan.name}"`,
          'check the pattern and the namespace',
        );
      }
      return topics;
    } catch (error) {
      this.#addFinding(
        'topics',
        'error',
        toError(error).message,
        `check that ${namespace} exists and that the role may consume from it`,
      );
      return [];
    }
  }

  /** Call for a dropped trigger. @returns whether a worker would start without it, so that it needs no further checks */
  async warnIfTopicRetired({ spec }: HandlerPlan): Promise<boolean> {
    const [topic = ''] = spec.topics;
    try {
      if ((await this.#inspector.topicExists(topic)) !== false || !(await this.#transport.isTopicMissing(topic))) {
        return false;
      }
    } catch (error) {
      if (!hasCode(error, 'NOT_ALLOWED')) return false;
    }
    const message = `${topic} is missing or forbidden, so workers start without the trigger of an older workflow version`;
    const fix = 'remove the trigger, or restore the topic and restart the workers';
    this.#add({ ...createFinding('topics', 'warning', message, fix), isOptional: true });
    return true;
  }

  async checkTopic(use: TopicUse): Promise<void> {
    const { topic, codec } = use;
    try {
      const exists = await this.#inspector.topicExists(topic);
      if (exists !== true && !(await this.#checkNamespace(topic))) return;
      const policies = await this.#checkTopicOfEitherKind(use, exists);
      if (this.#inspector.hasCredentials) await this.#checkAccess(use, exists === true);
      const readers = await forbiddenReadersFinding(use, exists === true, policies, this.#transport);
      const schema = codec && schemaFinding(use, codec, await this.#transport.schemaOf(topic), policies ?? {});
      for (const found of [
        readers,
        schema,
        ...(policies ? await this.#retentionFindings(use, exists, policies) : []),
      ]) {
        if (found !== undefined) this.#add(found);
      }
    } catch (error) {
      const { message } = toError(error);
      if (subcodeOf(error) === 'CONNECTION_LIMIT_REACHED') this.#add(connectionFinding(toError(error)));
      else if (hasCode(error, 'NOT_ALLOWED')) this.#reportPermissionDenied(use, 'access');
      else if (hasCode(error, 'NOT_SUPPORTED')) {
        this.#addFinding('topics', 'error', message, 'upgrade the brokers, or rename the topic');
      } else if (hasCode(error, 'CONNECTION_LOST')) {
        this.#addFinding(
          'connection',
          'error',
          message,
          "make the broker's advertised address reachable, or set PULSAR_LISTENER_NAME",
        );
      } else {
        this.#addFinding(
          'topics',
          'error',
          message,
          `check that the namespace ${namespaceOf(topic)} exists and its broker is healthy`,
        );
      }
      this.#skipChecks('topics', 'schemas', 'retention');
    }
  }

  async checkLeftoverRetries({ topic, handler, subscription = '' }: TopicUse): Promise<void> {
    if (this.#inspector.adminUrl === undefined) return;
    const backlog = await this.#policies
      .fetchBacklogSize(topic, subscription)
      .catch((error: unknown) =>
        this.#add(optionalIfSkipped(adminFailureFinding('topics', 'the backlog of unused retry topics', error))),
      );
    if (backlog === undefined || backlog === 0) return;
    const message = `"${handler}" no longer consumes ${topic}, whose backlog is ${backlog}`;
    const fix = 'set "retryTopic" again, or add a second handler with this topic as its source, until it is empty';
    this.#addFinding('topics', 'warning', message, fix);
  }

  async checkReplication(config: PulseworkConfig, plans: readonly HandlerPlan[]): Promise<void> {
    if (this.#inspector.adminUrl === undefined) return;
    for (const found of await replicationFindings(config, plans, this.uses, this.#policies)) this.#add(found);
  }

  async checkTransactions(handler: string, isScalable: boolean): Promise<void> {
    try {
      if ((await this.#inspector.countTransactionCoordinators(isScalable)) > 0) return;
      const message = `"${handler}" is transactional, but the cluster has no transaction coordinators`;
      this.#addFinding('transactions', 'error', message, 'set transactionCoordinatorEnabled=true on the brokers');
    } catch (error) {
      const fix = 'enable transactions on the brokers, and grant the role "consume" on the namespace pulsar/system';
      this.#addFinding('transactions', 'error', toError(error).message, fix);
    }
  }

  async #checkTopicOfEitherKind(use: TopicUse, exists: boolean | undefined): Promise<TopicPolicies | undefined> {
    const namesake = await namesakeFinding(use.topic, this.#inspector);
    if (namesake !== undefined) this.#add(namesake);
    if (namesake?.status === 'error') return this.#policiesOf(use.topic, false);
    const isScalable = isScalableTopic(use.topic) || (await this.#transport.hasScalableTopic(use.topic));
    return isScalable ? this.#checkScalableTopic(use, exists) : this.#checkClassicTopic(use, exists);
  }

  async #checkClassicTopic(use: TopicUse, exists: boolean | undefined): Promise<TopicPolicies | undefined> {
    const policies = await this.#policiesOf(use.topic, exists !== false);
    await this.#checkExistence(use, exists, policies ?? {});
    if (exists === true && policies !== undefined) await this.#checkBacklogQuota(use.topic, policies);
    if (exists === true && !isInput(use)) await this.#checkTopicNotTerminated(use, policies !== undefined);
    return policies;
  }

  /** Returns the policies of the namespace. Those of the topic cannot be read. */
  async #checkScalableTopic(use: TopicUse, exists: boolean | undefined): Promise<TopicPolicies | undefined> {
    await this.#checkExistence(use, exists, {});
    for (const found of await scalableTopicFindings(use, exists === true, this.#inspector)) this.#add(found);
    return this.#policiesOf(use.topic, false);
  }

  async #retentionFindings(use: TopicUse, exists: boolean | undefined, policies: TopicPolicies): Promise<Finding[]> {
    const missing = missingRetentionFindings(use, policies, this.uses);
    if (use.role === 'table') {
      return [...(await findTableRisks(use.topic, this.#inspector, this.#policies)), ...missing];
    }
    const deletion =
      exists === true && policies.createsTopics !== true ? inactiveDeletionFinding(use.topic, policies) : undefined;
    const staysDeleted = deletion !== undefined && (await this.#inspector.isAutoCreationOff(use.topic));
    return [...retentionFindings(use, policies), ...missing, ...(staysDeleted ? [deletion] : [])];
  }

  /** @returns false if the topic's namespace does not exist. */
  async #checkNamespace(topic: string): Promise<boolean> {
    if (!(await this.#inspector.isNamespaceMissing(topic))) return true;
    const namespace = namespaceOf(topic);
    const fix = `correct "namespace", PULSEWORK_NAMESPACE or the topic name, or run: pulsar-admin namespaces create ${namespace}`;
    this.#addFinding('topics', 'error', `the namespace ${namespace} does not exist`, fix);
    this.#skipChecks('schemas', 'retention');
    if (this.#inspector.hasCredentials) this.#skipChecks('permissions');
    return false;
  }

  async #checkBacklogQuota(topic: string, policies: TopicPolicies): Promise<void> {
    if (!hasBlockingQuota(policies)) return;
    if (!exceedsBlockingQuota(await this.#policies.fetchBacklogUsage(topic), policies)) return;
    const warning = fullTopicWarning(topic);
    // Another use of the topic may have found the error.
    if (!this.#findings.has(findingKey(warning))) this.#add(warning);
  }

  /** Without the admin API, only a rejected producer shows that a topic is terminated. */
  async #checkTopicNotTerminated({ topic, role }: TopicUse, hasAdmin: boolean): Promise<void> {
    const isTerminated =
      (hasAdmin ? await this.#policies.isTerminated(topic) : undefined) ??
      (await this.#transport
        .publisher(topic)
        .then((publisher) => publisher.close())
        .then(
          () => false,
          (error: unknown) => {
            if (isQuotaExceeded(error)) this.#add(fullTopicError(topic));
            else if (isUnanswered(error)) throw error;
            return hasCode(error, 'TOPIC_TERMINATED');
          },
        ));
    if (!isTerminated) return;
    const fix = 'use another topic, or delete this one and create it again';
    this.#addFinding('topics', 'error', `the ${role} topic ${topic} is terminated and accepts no messages`, fix);
  }

  async #checkExistence(
    { topic, role, subscription }: TopicUse,
    exists: boolean | undefined,
    policies: TopicPolicies,
  ): Promise<void> {
    if (exists === undefined) {
      this.#addFinding(
        'topics',
        'skipped',
        'this broker cannot look up a topic without creating it',
        'compare "pulsar-admin topics list" with "pulsework explain"',
      );
      return;
    }
    if (!exists && (await this.#transport.isTopicMissing(topic))) {
      this.#addFinding(
        'topics',
        'error',
        `the ${role} topic ${topic} does not exist and is not created automatically`,
        isScalableTopic(topic) ? createScalableTopicCommand(topic) : `pulsar-admin topics create ${topic}`,
      );
      return;
    }
    await this.#inspector.connectToTopicOwner(topic);
    if (!exists && role === 'source') await this.#reportMissingSource(topic);
    if (policies.createsSubscriptions !== false || subscription === undefined || role === 'table') return;
    const create = `pulsar-admin topics create-subscription --subscription ${subscription} ${topic}`;
    if (policies.subscriptions?.includes(subscription) !== true) {
      this.#addFinding(
        'topics',
        'error',
        `${topic} has no subscription "${subscription}", and it is not created automatically`,
        create,
      );
    }
  }

  /** In a namespace that is in use, the name may be misspelled, unless the application publishes to it. */
  async #reportMissingSource(topic: string): Promise<void> {
    if (this.uses.some((use) => use.topic === topic && !isInput(use))) return;
    const others = await this.#transport.listTopics(namespaceOf(topic)).catch(() => undefined);
    const message = `the source topic ${topic} does not exist yet`;
    const creation = 'the worker creates it at startup, or run "pulsework provision" to create it now';
    if (others?.length === 0) this.#add(createNote('topics', `${message}; ${creation}`));
    else this.#addFinding('topics', 'warning', message, `check its name; ${creation}`);
  }

  /** A lookup succeeds with either permission. Only opening a producer or a reader tells them apart. */
  async #checkAccess(use: TopicUse, exists: boolean): Promise<void> {
    const { topic } = use;
    if (!exists) {
      this.#addFinding(
        'permissions',
        'skipped',
        `cannot test ${requiredActionsOf(use).join(' and ')} on ${topic} without creating it`,
        'create the topic and run doctor again',
      );
      return;
    }
    for (const action of requiredActionsOf(use)) {
      try {
        const opened =
          action === 'produce'
            ? this.#transport.publisher(topic)
            : this.#transport.client.reader({ topic, start: 'latest', prefetch: 1 });
        await (await opened).close();
      } catch (error) {
        const { message } = toError(error);
        if (isForbiddenReaderText(message)) continue;
        if (/not authorized/i.test(message)) {
          this.#reportPermissionDenied(use, action === 'produce' ? 'produce to' : 'consume from');
        } else if (isQuotaExceeded(error)) {
          this.#add(fullTopicError(topic));
        } else if (isUnanswered(error)) {
          this.#addFinding('permissions', 'error', message, 'check the broker, and run doctor again');
        }
        // The broker checks the schema and termination after the permission.
        else if (!hasCode(error, 'SCHEMA_INCOMPATIBLE') && !hasCode(error, 'TOPIC_TERMINATED')) {
          this.#addFinding('permissions', 'skipped', message, `check "pulsar-admin topics permissions ${topic}"`);
        }
      }
    }
  }

  async #policiesOf(topic: string, exists: boolean): Promise<TopicPolicies | undefined> {
    if (isNonPersistentTopic(topic)) {
      this.#addFinding(
        'retention',
        'warning',
        `${topic} does not store messages`,
        'use a persistent topic if messages must not be lost',
      );
    } else if (this.#inspector.adminUrl === undefined) {
      this.#addFinding(
        'retention',
        'skipped',
        'TTL, retention and other policies need the admin API',
        "set PULSAR_ADMIN_URL to the cluster's HTTP address",
      );
    } else {
      try {
        return await this.#policies.policiesOf(topic, exists);
      } catch (error) {
        this.#add(adminFailureFinding('retention', `the policies of ${namespaceOf(topic)}`, error));
      }
    }
    return undefined;
  }

  #reportPermissionDenied({ topic }: TopicUse, action: string): void {
    // A grant replaces the role's earlier actions, so it names both.
    const [group, name] = adminCommandGroupAndName(topic);
    const fix = `pulsar-admin ${group} grant-permission --role <role> --actions produce,consume ${name}`;
    this.#addFinding('permissions', 'error', `the role may not ${action} ${topic}`, fix);
  }

  #skipChecks(...checks: readonly Finding['check'][]): void {
    for (const check of checks) {
      this.#addFinding(check, 'skipped', 'some topics could not be checked', 'fix the errors and run doctor again');
    }
  }

  #addFinding(...parts: Parameters<typeof createFinding>): void {
    this.#add(createFinding(...parts));
  }

  #add(found: Finding): undefined {
    this.#findings.set(findingKey(found), found);
  }
}

function findingKey({ check, message }: Finding): string {
  return check + message;
}

function hasCode(error: unknown, code: PulseworkError['code']): boolean {
  return error instanceof PulseworkError && error.code === code;
}

/** Whether the broker failed to answer a request, as opposed to rejecting it. */
function isUnanswered(error: unknown): boolean {
  return hasCode(error, 'CONNECTION_LOST') || hasCode(error, 'CALL_TIMED_OUT') || hasCode(error, 'BROKER_ERROR');
}
