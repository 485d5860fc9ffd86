// Describes the broker, namespace and databases on which a command is about to act.
import type { Command } from 'commander';
import { withoutCredentials } from '../../core/base/errors.js';
import { DEFAULT_NAMESPACE } from '../../core/message/topic-name.js';
import { listStoreUses, type StoreUse } from '../operations/application-databases.js';
import { planApplication } from '../operations/application-plan.js';
import type { PulseworkConfig } from '../operations/config.js';
import { databaseOf } from '../../ports/store-database.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { parsePulsarOrHttpUrl } from '../../pulsar/client/network/service-url.js';
import { addressOfPool } from './pool-address.js';
import { targetUseOf, type TargetUse } from './target-uses.js';

interface Connection {
  /** Undefined for a command that uses only the stores. */
  readonly brokerUrl: string | undefined;
  /** The namespace that would apply without `--namespace`. */
  readonly configuredNamespace: string | undefined;
}

/** Returns the lines to print, without credentials. */
export function describeTarget(
  config: PulseworkConfig,
  { changes, stores }: TargetUse,
  { brokerUrl, configuredNamespace = DEFAULT_NAMESPACE }: Connection,
): string[] {
  const { namespace = DEFAULT_NAMESPACE } = config;
  const lines: string[] = [];
  if (changes) {
    const parts = [
      ...(brokerUrl === undefined ? [] : [`broker ${describeBroker(brokerUrl)}`]),
      `namespace ${namespace}`,
      ...new Set(listUsedStores(config, stores).map(({ store }) => `database ${describeStore(store)}`)),
    ];
    lines.push(`Target: ${parts.join(', ')}.`);
  }
  // A handler can use a database that the config does not declare.
  if (stores !== 'none' && namespace !== configuredNamespace) {
    lines.push(
      `warning: --namespace ${namespace} selects only topics. The stores are still those of the config for ${configuredNamespace}.`,
    );
  }
  return lines;
}

/** A repair that runs a handler counts in any case, because a handler can use a database that the config does not declare. */
export function mayChangeStore(command: Command, config: PulseworkConfig): boolean {
  if (command.name() === 'dashboard') return command.opts()['readOnly'] !== true;
  if (command.name() === 'run' && !command.parent?.parent) return listUsedStores(config, 'all').length > 0;
  const use = targetUseOf(command);
  return use !== undefined && use.changes && use.stores !== 'none';
}

function listUsedStores(config: PulseworkConfig, stores: TargetUse['stores']): readonly StoreUse[] {
  if (stores === 'all') return listStoreUses(config, plansOf(config));
  return listStoreUses(config, []).filter(({ feature }) => feature === stores);
}

function plansOf(config: PulseworkConfig): readonly HandlerPlan[] {
  try {
    return planApplication(config).plans;
  } catch {
    // The command itself reports an invalid handler, if it needs that handler.
    return [];
  }
}

/** The name of a PostgreSQL store has only its schema, which is usually the same for every tenant. */
function describeStore(store: StoreUse['store']): string {
  const database = databaseOf(store);
  const address = database && addressOfPool(database.pool);
  const name = withoutCredentials(store.name ?? 'of a custom store');
  return address === undefined ? name : `${address} (${name})`;
}

/** A valid URL has no credentials. An invalid one may have them anywhere. */
function describeBroker(url: string): string {
  return typeof parsePulsarOrHttpUrl(url) === 'string' ? 'with an invalid URL' : withoutCredentials(url);
}
