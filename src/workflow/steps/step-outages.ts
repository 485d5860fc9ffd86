// Lets the steps that wait for one dependency share their probes on a worker. One of them tries at a time, and the others
// wait without a call, a journal entry or a log line. A first attempt always runs, because only its error names the
// dependency.
import { hours, minutes } from '../../core/base/options.js';
import { MIN_OUTAGE_PROBE_DELAY_MS, outageProbeDelayMs } from '../../core/outcome/settlement.js';
import type { JournalEntry } from '../../core/formats/workflow-journal.js';
import type { Clock } from '../../ports/clock.js';
import type { Logger } from '../../ports/logger.js';
import { describeCommand } from '../execution/command.js';
import type { StepCommand } from '../execution/commands/step.js';
import { MAX_OUTAGE_MS } from '../execution/step-retries.js';

/** A waiting run checks less often the longer the outage lasts, because each check costs a write. */
const CHECK_DELAY_RATIO = 1 / 10;
const MAX_CHECK_DELAY_MS = minutes(5);
/** The probes may be steps that fail for a reason of their own, so each step also tries for itself, less and less often. */
const OWN_PROBE = { minDelayMs: minutes(5), maxDelayMs: hours(1), growth: 3 } as const;
/** The waiting runs have then recovered on other workers. */
const FORGET_AFTER_MS = 3 * MAX_CHECK_DELAY_MS;
/** In case the names of steps are generated. */
const MAX_STEP_NAMES = 1_000;

interface Outage {
  readonly sinceMs: number;
  /** The steps that are known to use the dependency. The success of any of them ends the outage. */
  readonly stepNames: Set<string>;
  probeCount: number;
  nextProbeMs: number;
  lastSeenMs: number;
}

export class StepOutages {
  readonly #clock: Clock;
  readonly #logger: () => Logger;
  readonly #outageByDependency: Map<string, Outage> = new Map();

  constructor(clock: Clock, logger: () => Logger) {
    this.#clock = clock;
    this.#logger = logger;
  }

  /** Call before the next attempt of a step. @returns when to ask again, or undefined if the attempt may start */
  postpone(workflow: string, command: StepCommand): number | undefined {
    const awaited = command.attempt.kind === 'backing-off' ? command.attempt.outage : undefined;
    const outage = awaited && this.#find(awaited.dependency);
    if (awaited === undefined || outage === undefined) return undefined;
    this.#noteStep(outage, workflow, command);
    const nowMs = this.#clock.now();
    const failingSinceMs = command.failures.sinceMs ?? nowMs;
    const ownProbeMs = ownProbeMsOf(failingSinceMs, awaited.failedMs);
    const isSharedProbe = nowMs >= outage.nextProbeMs;
    if (isSharedProbe) this.#scheduleProbe(outage, command, awaited.dependency);
    if (isSharedProbe || nowMs >= ownProbeMs) return undefined;
    const delayMs = Math.min(MAX_CHECK_DELAY_MS, (nowMs - outage.sinceMs) * CHECK_DELAY_RATIO);
    // The spread keeps the runs from reaching a recovered dependency together.
    const spreadMs = Math.max(delayMs, outage.nextProbeMs - nowMs) * command.spreadOf(command.attempts);
    return Math.ceil(Math.max(outage.nextProbeMs, nowMs + delayMs / 2) + spreadMs / 2);
  }

  /** Call with each new journal entry of a step. */
  onStepEntry(workflow: string, command: StepCommand, entry: JournalEntry): void {
    if (entry.kind === 'attempt-failed' && entry.dependency !== undefined) {
      this.#onFailed(workflow, command, entry.dependency, entry.error.message);
    } else if (entry.kind === 'completed' && entry.keptMs === undefined && this.#outageByDependency.size > 0) {
      this.#onSucceeded(stepNameOf(workflow, command));
    }
  }

  #onFailed(workflow: string, command: StepCommand, dependency: string, reason: string): void {
    const known = this.#find(dependency);
    if (known !== undefined) return this.#noteStep(known, workflow, command);
    const nowMs = this.#clock.now();
    const stepNames = new Set([stepNameOf(workflow, command)]);
    const outage = { sinceMs: nowMs, stepNames, probeCount: 0, nextProbeMs: nowMs, lastSeenMs: nowMs };
    this.#outageByDependency.set(dependency, outage);
    this.#scheduleProbe(outage, command, dependency);
    const fields = { dependency, workflow, step: describeCommand(command), reason };
    this.#logger().warn('workflow steps wait for a dependency, and use no attempts', fields);
  }

  #onSucceeded(stepName: string): void {
    for (const [dependency, { stepNames, sinceMs }] of this.#outageByDependency) {
      if (!stepNames.has(stepName)) continue;
      this.#outageByDependency.delete(dependency);
      const durationMs = this.#clock.now() - sinceMs;
      this.#logger().info('workflow steps continue: their dependency has recovered', { dependency, durationMs });
    }
  }

  #find(dependency: string): Outage | undefined {
    const outage = this.#outageByDependency.get(dependency);
    if (outage === undefined) return undefined;
    if (this.#clock.now() < Math.max(outage.lastSeenMs, outage.nextProbeMs) + FORGET_AFTER_MS) return outage;
    this.#outageByDependency.delete(dependency);
    return undefined;
  }

  #noteStep(outage: Outage, workflow: string, command: StepCommand): void {
    outage.lastSeenMs = this.#clock.now();
    if (outage.stepNames.size < MAX_STEP_NAMES) outage.stepNames.add(stepNameOf(workflow, command));
  }

  #scheduleProbe(outage: Outage, { context }: StepCommand, dependency: string): void {
    const rule = context.workflow.options.outage?.find((each) => each.dependency === dependency);
    const delayMs = outageProbeDelayMs(rule?.retryAfterMs ?? MIN_OUTAGE_PROBE_DELAY_MS, outage.probeCount);
    outage.nextProbeMs = this.#clock.now() + delayMs;
    outage.probeCount += 1;
  }
}

/** @param failedMs when the step's latest attempt failed */
function ownProbeMsOf(failingSinceMs: number, failedMs: number): number {
  const { minDelayMs, maxDelayMs, growth } = OWN_PROBE;
  const delayMs = Math.min(maxDelayMs, Math.max(minDelayMs, growth * (failedMs - failingSinceMs)));
  return Math.min(failedMs + delayMs, failingSinceMs + MAX_OUTAGE_MS);
}

/** The items of a map share a name. */
function stepNameOf(workflow: string, { kind, name, step: { mapRole } }: StepCommand): string {
  return JSON.stringify([workflow, kind, mapRole?.kind === 'item' ? mapRole.map.name : name]);
}
