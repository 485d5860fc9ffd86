// Chooses the identity check of a handler.
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { callbackSubscriptionsOf } from '../../../../workflow/triggers/callback-triggers.js';
import { triggerSubscriptionsOf } from '../../../../workflow/triggers/trigger-versions.js';
import type { Inspection } from '../../messages/inspection.js';
import { acceptNameOf } from '../base/acceptance.js';
import type { FieldUsage } from '../base/field-usage.js';
import { createCallbackKeyCheck } from './callback-trigger-keys.js';
import { createIdempotencyCheck } from './idempotency-keys.js';
import type { IdentityCheck } from './identity-check.js';
import type { LiveSubscription } from '../base/live-subscriptions.js';
import type { StoredWorkflows } from '../base/stored-workflows.js';
import { createTriggerIdCheck, type Receivers } from './trigger-ids.js';

export interface IdentitySources {
  readonly inspection: Inspection;
  readonly stored: StoredWorkflows | undefined;
  /** Has every workflow of the release. */
  readonly receiversByWorkflow: ReadonlyMap<string, Receivers>;
}

/** Returns undefined for a handler without an id or key function. */
export function createIdentityCheck(
  plan: HandlerPlan,
  topic: string,
  running: LiveSubscription | undefined,
  { inspection, stored, receiversByWorkflow, fields }: IdentitySources & { readonly fields: FieldUsage },
): IdentityCheck | undefined {
  const isOwn = ({ name }: { readonly name: string }): boolean => name === plan.name;
  const acceptName = acceptNameOf(plan.spec.subscription, topic);
  for (const [workflow, receivers] of receiversByWorkflow) {
    if (stored === undefined) break;
    const context = { workflow, topic, acceptName, receivers, stored, fields, redact: plan.redact };
    const triggers = triggerSubscriptionsOf(stored.versions(workflow)).find(isOwn);
    if (triggers !== undefined) return createTriggerIdCheck(triggers, context);
    const callbacks = callbackSubscriptionsOf(workflow, stored.versions(workflow)).find(isOwn);
    if (callbacks !== undefined) return createCallbackKeyCheck(callbacks.group, context);
  }
  return createIdempotencyCheck(plan, topic, running, inspection);
}
