// Keeps a process from using the workflow types of another environment that shares its store.
import { PulseworkError } from '../../core/base/errors.js';
import type { Logger } from '../../ports/logger.js';
import { eventTopicName } from '../events/event-message.js';
import type { WorkflowRecords } from '../storage/workflow-records.js';

/**
 * - `worker`: claims the types that are evidently its own, and warns about the other unclaimed ones.
 * - `client`: claims them too, because it may store a type's first run.
 * - `tool`: claims nothing, because an operator may have chosen any namespace.
 */
export type StoreUser = 'worker' | 'client' | 'tool';

export interface NamespaceCheck {
  readonly records: WorkflowRecords;
  readonly user: StoreUser;
  readonly fullName: (topic: string) => string;
  readonly logger: Logger;
}

const UNCLAIMED_WARNING =
  'the store does not say which namespace these workflow types belong to, so another environment that shares it can run them; run "pulsework workflows claim" in the environment that owns them';

export const FOREIGN_TYPE_REMEDY: string =
  'give each environment its own database or "schema"; to move a type here or share it on purpose, use "pulsework workflows claim"';

/** Unlike an outage of the store, this does not end by itself. */
export class ForeignWorkflowsError extends PulseworkError {
  constructor(problems: readonly string[]) {
    super('START_FAILED', `${problems.join('; ')}; ${FOREIGN_TYPE_REMEDY}`);
  }
}

/** Names the environment of a workflow type: its namespace, or its event topic if the `topics` option renames that. */
export function namespaceOfType(workflow: string, fullName: (topic: string) => string): string {
  const shortName = eventTopicName(workflow);
  const topic = fullName(shortName);
  const [, namespace = '', localName] = /^persistent:\/\/([^/]+\/[^/]+)\/(.*)$/.exec(topic) ?? [];
  return localName === shortName ? namespace : topic;
}

/** @throws PulseworkError START_FAILED if a type belongs to another namespace, or the store's error */
export async function checkNamespaces(workflows: readonly string[], check: NamespaceCheck): Promise<void> {
  const { records, user, logger } = check;
  const stored = await readOwners(workflows, check);
  // A process that is refused must not keep the right one from claiming its other types.
  rejectForeignTypes(stored);
  if (user === 'tool') return;
  const claims = stored
    .filter(({ owners }) => owners.length === 0)
    .map(async (type) => ({ ...type, owners: await records.namespacesOf(type.name).claimOnEvidence(type.own) }));
  const claimed = await Promise.all(claims);
  rejectForeignTypes(claimed);
  const unclaimed = claimed.filter(({ owners }) => owners.length === 0).map(({ name }) => name);
  if (user === 'worker' && unclaimed.length > 0) logger.warn(UNCLAIMED_WARNING, { workflows: unclaimed });
}

export interface TypeOwners {
  readonly name: string;
  readonly own: string;
  readonly owners: readonly string[];
}

export function readOwners(
  workflows: readonly string[],
  { records, fullName }: Pick<NamespaceCheck, 'records' | 'fullName'>,
): Promise<readonly TypeOwners[]> {
  const reads = workflows.map(async (name) => ({
    name,
    own: namespaceOfType(name, fullName),
    owners: await records.namespacesOf(name).read(),
  }));
  return Promise.all(reads);
}

export function isForeignType({ own, owners }: TypeOwners): boolean {
  return owners.length > 0 && !owners.includes(own);
}

export function describeForeignType({ name, own, owners }: TypeOwners): string {
  return `the store's "${name}" workflows belong to ${owners.join(' and ')}, not to ${own}`;
}

function rejectForeignTypes(types: readonly TypeOwners[]): void {
  const problems = types.filter(isForeignType).map(describeForeignType);
  if (problems.length > 0) throw new ForeignWorkflowsError(problems);
}
