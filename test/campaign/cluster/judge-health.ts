// Checks that the workers reported every stall, stayed live and recovered.
import type { Evidence, FaultKind, FaultRecord, HealthSample } from './evidence.js';
import { INPUT, NAMESPACES, OUTPUTS, fullName, inputKey, type Namespace, type Output } from './workload.js';

/** The promised 10 s, plus 5 s for the sampling interval and for scheduling on a busy machine. */
const REPORT_WITHIN_MS = 15_000;

/** These faults cut every worker off from an input partition for at least 30 s. */
const STALLS_EVERY_WORKER: readonly FaultKind[] = ['kill', 'freeze', 'blackout'];

type HealthEvidence = Pick<Evidence, 'faults' | 'samples' | 'sightings'>;

export function judgeHealth(evidence: HealthEvidence): readonly string[] {
  const { faults, samples } = evidence;
  return [
    ...faults.flatMap((fault) => judgeFault(fault, samples)),
    ...NAMESPACES.flatMap((namespace) => OUTPUTS.flatMap((output) => judgeSilence(evidence, namespace, output))),
    ...new Set(samples.filter(({ live }) => !live).map((sample) => `${runtimeOf(sample)} failed its liveness check`)),
  ];
}

/** For each runtime that had to report the fault: how long it took, or Infinity if it never did. */
export function reportDelays(
  { kind, startedAtMs }: FaultRecord,
  samples: readonly HealthSample[],
): ReadonlyMap<string, number> {
  const delays = new Map<string, number>();
  if (!STALLS_EVERY_WORKER.includes(kind)) return delays;
  for (const sample of samples) {
    const delayMs = reportsStall(sample, startedAtMs) ? sample.atMs - startedAtMs : Infinity;
    delays.set(runtimeOf(sample), Math.min(delayMs, delays.get(runtimeOf(sample)) ?? Infinity));
  }
  return delays;
}

function judgeFault(fault: FaultRecord, samples: readonly HealthSample[]): readonly string[] {
  const name = `${fault.kind} at ${timeOf(fault.startedAtMs)}`;
  const late = [...reportDelays(fault, samples)]
    .filter(([, delayMs]) => delayMs > REPORT_WITHIN_MS)
    .map(([runtime]) => runtime);
  return [
    ...(late.length > 0 ? [`${name}: not reported in time by ${late.join(', ')}`] : []),
    ...(fault.recoveredAtMs === undefined ? [`${name}: the workers did not recover`] : []),
  ];
}

/**
 * Finds the longest time in which a stored input waited for its result while no worker reported a stall. Waiting in a backlog
 * is not a stall as long as earlier inputs with the same key keep getting their results.
 */
function judgeSilence(
  { faults, samples, sightings }: HealthEvidence,
  namespace: Namespace,
  output: Output,
): readonly string[] {
  // All workers are healthy when a fault starts, so a warning from before that is about an earlier stall.
  const lastFaultMs = (atMs: number): number =>
    faults.findLast(({ startedAtMs }) => startedAtMs <= atMs)?.startedAtMs ?? 0;
  const reports = samples
    .filter((sample) => sample.namespace === namespace && reportsStall(sample, lastFaultMs(sample.atMs)))
    .map(({ atMs }) => atMs);
  const topic = fullName(namespace, output);
  let longest = { n: 0, fromMs: 0, silentMs: 0 };
  const results = Object.entries(sightings[topic] ?? {}).map(([n, atMs]) => ({ n: Number(n), atMs }));
  for (const { n, atMs: resultMs } of results) {
    const inputMs = sightings[fullName(namespace, INPUT)]?.[n] ?? resultMs;
    const progress = results
      .filter((other) => other.n < n && inputKey(other.n) === inputKey(n))
      .map(({ atMs }) => atMs);
    const events = [...reports, ...progress].filter((atMs) => atMs > inputMs && atMs < resultMs).sort((a, b) => a - b);
    let fromMs = inputMs;
    for (const toMs of [...events, resultMs]) {
      if (toMs - fromMs > longest.silentMs) longest = { n, fromMs, silentMs: toMs - fromMs };
      fromMs = toMs;
    }
  }
  const { n, fromMs, silentMs } = longest;
  if (silentMs <= REPORT_WITHIN_MS) return [];
  return [
    `${topic}: input ${n} waited ${Math.round(silentMs / 1_000)} s from ${timeOf(fromMs)} with no stall reported`,
  ];
}

function reportsStall({ degraded, ready, warnedAtMs }: HealthSample, sinceMs: number): boolean {
  return degraded && !ready && warnedAtMs > sinceMs;
}

function runtimeOf({ worker, namespace }: HealthSample): string {
  return `worker ${worker} (${namespace})`;
}

function timeOf(atMs: number): string {
  return new Date(atMs).toISOString().slice(11, 19);
}
