// Writes an application's topics, subscriptions and grants as `pulsar-admin` commands.
import type { WireTransport } from '../../../pulsar/client/wire-transport.js';
import type { PulseworkConfig } from '../config.js';
import {
  adminCommandGroupAndName,
  createScalableTopicCommand,
  disableTopicDeletionCommand,
  enableCompactionCommand,
  liftBacklogQuotaCommand,
  registerSubscriptionCommand,
} from '../doctor/admin-commands.js';
import { neededResources, needsCompaction, type ProvisionOptions } from './resources.js';
import { shellQuote } from '../../../core/base/text.js';
import { isScalableTopic, withDomain } from '../../../core/message/topic-name.js';

const REGISTRATION_COMMENT =
  '# If a worker has run without PULSAR_ADMIN_URL, the broker may store no registration. Run "pulsework provision" then.';

/**
 * Returns the lines of a shell script that does the work of `provision`. Without `role`, the grants are comments.
 * @param transport used only to list the topics that match a handler's pattern.
 * @throws ConfigurationError
 * @example
 * console.log((await provisionCommands(config, { role: 'billing' })).join('\n'));
 */
export async function provisionCommands(
  config: PulseworkConfig,
  options: ProvisionOptions = {},
  transport?: WireTransport,
): Promise<readonly string[]> {
  const { topics, permissionsByNamespace, patternHandlerNames } = await neededResources(config, options, transport);
  const lines = ['# A "create" command fails without harm if its topic or subscription exists.'];
  for (const handler of patternHandlerNames) {
    lines.push(`# ${JSON.stringify(handler)} subscribes by pattern. Only the topics found on a broker are listed.`);
  }
  for (const needed of topics) {
    const { topic, partitions, subscriptions } = needed;
    if (isScalableTopic(topic)) {
      lines.push(
        '# A classic topic of the same name must be migrated instead, so the next command skips it.',
        `${classicTopicExistsCommand(topic)} || ${createScalableTopicCommand(topic, partitions)}`,
        ...(subscriptions.size > 0 ? [REGISTRATION_COMMENT] : []),
        ...[...subscriptions.keys()].map((each) => registerSubscriptionCommand(topic, each)),
      );
      continue;
    }
    const name = shellQuote(topic);
    const create = partitions === undefined ? 'create' : `create-partitioned-topic --partitions ${partitions}`;
    lines.push(`pulsar-admin topics ${create} ${name}`);
    if (topic.startsWith('persistent:')) lines.push(disableTopicDeletionCommand(topic));
    if (needsCompaction(needed)) {
      lines.push(
        enableCompactionCommand(topic),
        `pulsar-admin topicPolicies get-backlog-quota ${name} | grep -q message_age || ${liftBacklogQuotaCommand(topic, 'message_age')}`,
        '# A backlog quota by size can also endanger this table. Run "pulsework doctor" to check.',
      );
    }
    for (const [subscription, { targets, startPosition, isReplicated }] of subscriptions) {
      const flags = `--subscription ${shellQuote(subscription)} --messageId ${startPosition}${isReplicated ? ' --replicated' : ''}`;
      for (const target of targets) {
        lines.push(`pulsar-admin topics create-subscription ${flags} ${shellQuote(target)}`);
        // The command above does not change a subscription that exists.
        if (isReplicated) lines.push(replicateSubscriptionCommand(target, subscription));
      }
    }
  }
  const grant = (scope: string, name: string, actions: Iterable<string>): void => {
    const flags = `--role ${options.role === undefined ? '<role>' : shellQuote(options.role)} --actions ${[...actions].join(',')}`;
    lines.push(
      `${options.role === undefined ? '# ' : ''}pulsar-admin ${scope} grant-permission ${flags} ${shellQuote(name)}`,
    );
  };
  lines.push("# A grant replaces the role's earlier actions on the same topic or namespace.");
  for (const { topic, actions } of topics) grant(...adminCommandGroupAndName(topic), actions);
  for (const [namespace, actions] of permissionsByNamespace) grant('namespaces', namespace, actions);
  return lines;
}

function replicateSubscriptionCommand(topic: string, subscription: string): string {
  return `pulsar-admin topics set-replicated-subscription-status --enable --subscription ${shellQuote(subscription)} ${shellQuote(topic)}`;
}

/** Succeeds for a classic topic with or without partitions. */
function classicTopicExistsCommand(topic: string): string {
  const name = shellQuote(withDomain('persistent', topic));
  return `pulsar-admin topics get-partitioned-topic-metadata ${name} >/dev/null 2>&1`;
}
