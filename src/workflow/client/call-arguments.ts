// What every call of a client needs: the key and the declaration of its workflow, and an id for its event.
import type { WorkflowKey } from '../../ports/workflow/workflow-store.js';
import type { WorkflowReference } from '../define/definition.js';
import { findVersion, type DeclaredWorkflow } from '../define/runnable-workflow.js';
import { notRegisteredError } from '../define/workflow-errors.js';
import { toWorkflowKey } from '../events/workflow-key.js';
import { anyVersionPermitsIdReuse } from '../intake/id-reuse/id-reuse.js';
import { generateUuid } from '../values/seeded-values.js';
import type { ClientHost } from './client-host.js';

/** @throws ConfigurationError; WorkflowError WORKFLOW_NOT_FOUND if the name is not registered */
export function validateWorkflowKey(host: ClientHost, workflow: WorkflowReference, id: string): WorkflowKey {
  const key = toWorkflowKey('workflow', workflow, id);
  if (host.names.includes(key.name)) return key;
  throw notRegisteredError(key.name, host.names);
}

export function newEventId(host: ClientHost): string {
  return generateUuid(() => Math.floor(host.idRandom() * 2 ** 32));
}

export function mayReuseId(host: ClientHost, { name }: WorkflowKey): boolean {
  return anyVersionPermitsIdReuse(host.versions(name));
}

/** The declaration whose schemas check a run's values for a caller. The newest stands in for a version that it lacks. */
export function declarationFor(host: ClientHost, name: string, version: number): DeclaredWorkflow | undefined {
  const versions = host.versions(name);
  return findVersion(versions, version) ?? versions[0];
}
