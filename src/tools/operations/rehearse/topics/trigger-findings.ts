// Finds the unfinished runs that a trigger of the running release signals or cancels, and that the new release would not.
import { pluralizeCount } from '../../../../core/base/pluralize.js';
import { findVersion, type DeclaredWorkflow } from '../../../../workflow/define/runnable-workflow.js';
import { CANCELLATION_NAME, namesSentBy } from '../../../../workflow/define/triggers.js';
import { eventTopicName } from '../../../../workflow/events/event-message.js';
import { handlerNameOf } from '../../../../workflow/triggers/trigger-versions.js';
import type { Inspection } from '../../messages/inspection.js';
import { acceptNameOf } from '../base/acceptance.js';
import { isAbandoned } from './handler-findings.js';
import type { LiveSubscription, LiveSubscriptions } from '../base/live-subscriptions.js';
import type { RehearsalFinding } from '../base/types.js';
import { describeWorkflow } from '../workflows/workflow-findings.js';
import type { VersionUsage } from '../workflows/workflow-scan.js';

const FIX = 'keep the trigger, and remove it in a new version';

export function triggerFindings(
  live: LiveSubscriptions,
  inspection: Inspection,
  declared: readonly DeclaredWorkflow[],
  usages: readonly VersionUsage[],
): RehearsalFinding[] {
  const findings: RehearsalFinding[] = [];
  for (const subscription of live.all) {
    const own = subscription.consumers.filter(({ worker }) => live.ownWorkers.has(worker));
    const reported = own.flatMap(({ signals = [] }) => signals);
    const isReported = own.some(({ signals }) => signals !== undefined);
    const handler = own[0]?.handler ?? '';
    const isRemoved =
      handler.startsWith(`${subscription.subscription}:`) && isAbandoned(subscription, live, inspection);
    for (const usage of usages) {
      const versions = declared.filter(({ name }) => name === usage.name);
      if (usage.runs === 0 || findVersion(versions, usage.version) === undefined) continue;
      const sent = reported.filter(({ workflow, version }) => workflow === usage.name && version === usage.version);
      for (const signal of new Set(sent.map((each) => each.signal))) {
        if (!sendsSignal(versions, usage.version, signal)) {
          findings.push(
            signal === CANCELLATION_NAME
              ? lostCancellationFinding(subscription, usage)
              : lostSignalFinding(subscription, usage, signal),
          );
        }
      }
      if (!isReported && isRemoved && mayHaveSignalled(handler, usage, versions)) {
        findings.push(removedTriggerFinding(subscription, usage));
      }
    }
  }
  return findings;
}

/** An older version may leave its triggers to the newest one. */
function sendsSignal(versions: readonly DeclaredWorkflow[], version: number, signal: string): boolean {
  const newest = Math.max(...versions.map(({ options }) => options.version));
  return versions
    .filter(({ options }) => options.version === version || options.version === newest)
    .some(({ options }) => namesSentBy(options.triggers).includes(signal));
}

/** Without a worker's status, only the name of the trigger's handler is known. */
function mayHaveSignalled(handler: string, usage: VersionUsage, versions: readonly DeclaredWorkflow[]): boolean {
  // A trigger that is still declared but has no handler starts the runs of a replaced version.
  if (versions.some((each) => each.options.triggers?.some((trigger) => handlerNameOf(each, trigger) === handler))) {
    return false;
  }
  if (usage.version > 1) return usage.triggerHandlers?.includes(handler) === true;
  // A subscription with a custom name may belong to any workflow.
  return !handler.startsWith(eventTopicName('')) || handler.startsWith(`${eventTopicName(usage.name)}:`);
}

function lostSignalFinding(
  { subscription, topic }: LiveSubscription,
  usage: VersionUsage,
  signal: string,
): RehearsalFinding {
  const waiting = Object.hasOwn(usage.waitingBySignal, signal) ? usage.waitingBySignal[signal] : undefined;
  const count = waiting ?? usage.runs;
  return {
    check: 'versions',
    status: waiting === undefined ? 'unchecked' : 'error',
    message: `${pluralizeCount(count, 'run')} of ${describeWorkflow(usage)} ${waiting === undefined ? 'may still need' : 'would keep waiting for'} signal ${JSON.stringify(signal)}, which no trigger would send from ${topic} any more`,
    count,
    fix: FIX,
    acceptName: acceptNameOf(subscription, topic),
  };
}

function lostCancellationFinding({ subscription, topic }: LiveSubscription, usage: VersionUsage): RehearsalFinding {
  return {
    check: 'versions',
    status: 'error',
    message: `${pluralizeCount(usage.runs, 'run')} of ${describeWorkflow(usage)} would no longer be cancelled by the messages on ${topic}`,
    count: usage.runs,
    fix: FIX,
    acceptName: acceptNameOf(subscription, topic),
  };
}

function removedTriggerFinding({ subscription, topic }: LiveSubscription, usage: VersionUsage): RehearsalFinding {
  return {
    check: 'versions',
    status: 'unchecked',
    message: `${pluralizeCount(usage.runs, 'run')} of ${describeWorkflow(usage)} may still need a signal or cancellation from the removed trigger on ${topic}`,
    count: usage.runs,
    fix: FIX,
    acceptName: acceptNameOf(subscription, topic),
  };
}
