// Finds the `RuntimeRef` and `WorkflowsRef` objects of a config, and connects them to one run of its application.
import { ConfigurationError } from '../../core/base/errors.js';
import type { ReferenceTargetProvider } from '../../handlers/base/late-reference.js';
import { RuntimeRef } from '../../handlers/runtime-ref.js';
import type { Runtime } from '../../handlers/runtime.js';
import { WorkflowsRef } from '../../workflow/workflows-ref.js';
import type { Workflows } from '../../workflow/workflows.js';
import type { PulseworkConfig } from './config.js';

interface ReferenceTargets extends Omit<ReferenceTargetProvider<unknown>, 'get'> {
  readonly runtime: () => Promise<Runtime>;
  readonly workflows: () => Promise<Workflows>;
}

/** Must precede the resolving of classes, because a resolver may provide the references only when it is asked. */
export async function bindRuntimeAndWorkflowsRefs(config: PulseworkConfig, targets: ReferenceTargets): Promise<void> {
  const { runtime, workflows, ...state } = targets;
  for (const reference of await findRefInstances(config, RuntimeRef)) reference.connect({ ...state, get: runtime });
  // A program may start workflows by itself and set this reference afterwards.
  if (config.workflows === undefined) return;
  for (const reference of await findRefInstances(config, WorkflowsRef)) reference.connect({ ...state, get: workflows });
}

/** Lets the resolvers inject the references, but connects them to no application. */
export async function bindUnconnectedRefs(config: PulseworkConfig): Promise<void> {
  await findRefInstances(config, RuntimeRef);
  await findRefInstances(config, WorkflowsRef);
}

async function findRefInstances<R extends object>(
  { references = [], resolve, workflows }: PulseworkConfig,
  referenceClass: new () => R,
): Promise<R[]> {
  const found = new Set<unknown>(references);
  for (const resolver of new Set([resolve, workflows?.resolve])) {
    if (typeof resolver !== 'object' || resolver.reference === undefined) continue;
    const reference = await resolver.reference(referenceClass);
    if (reference !== (await resolver.reference(referenceClass))) {
      throw new ConfigurationError([
        `the container creates a new ${referenceClass.name} for each use; bind it as a singleton, or remove the binding`,
      ]);
    }
    found.add(reference);
  }
  return [...found].filter((reference): reference is R => reference instanceof referenceClass);
}
