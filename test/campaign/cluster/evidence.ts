// Everything that a run records for the judge. Times are epoch milliseconds.
import type { Namespace } from './workload.js';

export type FaultKind = 'kill' | 'terminate' | 'freeze' | 'unload' | 'blackout';

export interface FaultRecord {
  readonly kind: FaultKind;
  /** The index of the affected broker. A blackout and an unload affect both. */
  readonly broker: number;
  readonly startedAtMs: number;
  /** When both brokers were running again. */
  readonly endedAtMs: number;
  /** When all workers were healthy and new inputs had their results. Undefined if that never happened. */
  readonly recoveredAtMs: number | undefined;
}

/** The state of one worker's runtime. A worker takes a sample every second. */
export interface HealthSample {
  readonly worker: number;
  readonly namespace: Namespace;
  readonly atMs: number;
  readonly degraded: boolean;
  readonly ready: boolean;
  readonly live: boolean;
  /** When the runtime last logged a warning or an error that was not about a poison input. 0 if it never did. */
  readonly warnedAtMs: number;
  /** A partition that the log told the operator to unload since the previous sample. */
  readonly unloadAdvised?: string | undefined;
}

/**
 * By full topic name and input number: when the broker confirmed the input, or when the result first arrived. A result that
 * waited for the auditor to reconnect, or for its topic to recover after that, counts from its publish time, or from the
 * auditor's disconnect if that is later.
 */
export type Sightings = Readonly<Record<string, Readonly<Record<number, number>>>>;

/** An operator's action against a broker defect; see operator.ts. */
export type Repair = 'unload' | 'restart';

export interface Evidence {
  /** Inputs 0 to `sent - 1` were published to each namespace. */
  readonly sent: number;
  /** By full topic name: the input number of every stored message, in the order of its partition. */
  readonly stored: Readonly<Record<string, readonly number[]>>;
  readonly sightings: Sightings;
  /** In time order for each runtime. */
  readonly samples: readonly HealthSample[];
  readonly faults: readonly FaultRecord[];
  readonly repairs: readonly Repair[];
}
