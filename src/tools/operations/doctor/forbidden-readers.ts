// Finds a policy that forbids Exclusive subscriptions. Readers have that type, so the broker rejects them too.
import { isForbiddenReaderText } from '../../../core/base/broker-texts.js';
import { toError } from '../../../core/base/errors.js';
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import { createFinding, type Finding } from './finding.js';
import type { TopicPolicies } from './topic-policies.js';
import { isBroadcastSource, namespaceOf, type TopicUse } from './topic-uses.js';

const READER_ROLES: readonly TopicUse['role'][] = ['status', 'control', 'table'];

/** Opening a reader needs no admin API, but would create a missing topic. The other checks report any other error. */
export async function forbiddenReadersFinding(
  use: TopicUse,
  exists: boolean,
  policies: TopicPolicies | undefined,
  transport: WireTransport,
): Promise<Finding | undefined> {
  if (use.role === 'output') return undefined;
  const isForbidden = exists
    ? await rejectsReader(use.topic, transport)
    : policies?.subscriptionTypes?.includes('Exclusive') === false;
  if (!isForbidden) return undefined;
  const namespace = namespaceOf(use.topic);
  const problem = `the broker forbids Exclusive subscriptions in ${namespace}, and therefore readers`;
  const fix = `pulsar-admin namespaces set-subscription-types-enabled --types Exclusive,Shared,Failover,Key_Shared ${namespace}`;
  return READER_ROLES.includes(use.role) || isBroadcastSource(use)
    ? createFinding('permissions', 'error', `${problem}; workers cannot read the ${use.role} topic ${use.topic}`, fix)
    : createFinding('permissions', 'warning', `${problem}; commands such as "find" and "replay" fail`, fix);
}

async function rejectsReader(topic: string, { client }: WireTransport): Promise<boolean> {
  try {
    const reader = await client.reader({ topic, start: 'latest', prefetch: 1 });
    await reader.close();
    return false;
  } catch (error) {
    return isForbiddenReaderText(toError(error).message);
  }
}
