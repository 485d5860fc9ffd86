// Names the handlers of workflows in the application's own terms.
import { localName } from '../../core/message/topic-name.js';
import type { HandlerPlan } from '../../handlers/plan/handler-plan.js';
import { EVENT_SUBSCRIPTION, eventTopicName } from '../../workflow/events/event-message.js';
import type { HandlerSummary } from './monitor/types.js';

export function workflowOf({ name, spec, definition }: HandlerPlan): HandlerSummary['workflow'] {
  if (spec.subscription === EVENT_SUBSCRIPTION) return { name: name.slice(eventTopicName('').length), role: 'events' };
  return definition.triggerTraits && { name: definition.triggerTraits.workflow, role: 'trigger' };
}

/** A trigger reads "settle, from priced", followed by its subscription if that is its own. Other handlers keep their names. */
export function handlerLabelOf(plan: HandlerPlan): string {
  const workflow = workflowOf(plan);
  if (workflow?.role !== 'trigger') return plan.name;
  const { topics, subscription } = plan.spec;
  const own = subscription.replace(`pulsework-callback-${workflow.name}-`, '');
  const label = `${workflow.name}, from ${topics.map(localName).join(', ')}`;
  return subscription === eventTopicName(workflow.name) ? label : `${label} (${own})`;
}
