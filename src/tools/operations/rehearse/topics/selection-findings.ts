// Finds the work that a release's `only` leaves to other processes, although no other process runs it now.
import type { HandlerPlan } from '../../../../handlers/plan/handler-plan.js';
import { eventTopicName } from '../../../../workflow/events/event-message.js';
import type { Inspection } from '../../messages/inspection.js';
import type { Selection } from '../../selection.js';
import { readsSource, type LiveSubscriptions } from '../base/live-subscriptions.js';
import type { RehearsalFinding } from '../base/types.js';

interface Work {
  readonly kind: 'handler' | 'workflow';
  readonly name: string;
  readonly workers: readonly string[];
}

export function selectionFindings(
  selection: Selection | undefined,
  live: LiveSubscriptions,
  inspection: Inspection,
): RehearsalFinding[] {
  if (selection === undefined || live.ownWorkers.size === 0) return [];
  const others = findWork(selection.others, live, inspection);
  const replaced = findReplacedWorkers(findWork(selection.selected, live, inspection), others);
  return others
    .filter(({ workers }) => workers.every((worker) => replaced.has(worker)))
    .map(({ kind, name }) => ({
      check: 'handlers',
      status: 'unchecked',
      message: `"only" leaves ${kind} "${name}" to other processes, but no other process runs it now, so its work would wait`,
      fix: `add "${name}" to "only", or first deploy the process that runs it`,
      acceptName: `only:${name}`,
    }));
}

/** A release replaces the workers that run only its selection. If there are none, it narrows those that run more. */
function findReplacedWorkers(selected: readonly Work[], others: readonly Work[]): ReadonlySet<string> {
  const runningMore = new Set(others.flatMap(({ workers }) => workers));
  const candidates = selected.flatMap(({ workers }) => workers);
  const exact = candidates.filter((worker) => !runningMore.has(worker));
  return new Set(exact.length > 0 ? exact : candidates);
}

/** Leaves out broadcasts, which have no backlog, and patterns that match no topic and so have no consumers. */
function findWork(
  { handlers, workflows }: Selection['others'],
  live: LiveSubscriptions,
  { start }: Inspection,
): readonly Work[] {
  const workersOf = (plan: HandlerPlan): readonly string[] =>
    live.all
      .filter(({ topic, subscription }) => subscription === plan.spec.subscription && readsSource(plan, topic))
      .flatMap(({ consumers }) => consumers.map(({ worker }) => worker));
  return start.plans.flatMap((plan): Work | [] => {
    if (plan.isBroadcast || (plan.spec.pattern !== undefined && live.sourcesByPlan.get(plan)?.length === 0)) return [];
    if (handlers.includes(plan.name)) return { kind: 'handler', name: plan.name, workers: workersOf(plan) };
    const name = workflows.find((each) => plan.spec.topics.includes(start.fullName(eventTopicName(each))));
    return name === undefined ? [] : { kind: 'workflow', name, workers: workersOf(plan) };
  });
}
