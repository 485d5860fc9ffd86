// The campaign's messages and topics. Inputs are numbered, and the number alone determines which results an input must have.

/** Every worker runs the same handlers in both namespaces, so each fault tests both settings. */
export const NAMESPACES = ['public/dedup-on', 'public/dedup-off'] as const;
export type Namespace = (typeof NAMESPACES)[number];

export const INPUT = 'inputs';
export const DEAD_LETTERS = 'inputs-forward-DLQ';
export const PARTITIONED_OUTPUTS = ['forwarded', 'ordered', 'committed', 'relayed', 'completed'] as const;
export const OUTPUTS = [...PARTITIONED_OUTPUTS, DEAD_LETTERS] as const;
export type Output = (typeof OUTPUTS)[number];
export type TopicName = Output | typeof INPUT;

export const PARTITIONS = 2;
export const KEYS = 8;

export interface Numbered {
  readonly n: number;
}

export const deduplicates = (namespace: Namespace): boolean => namespace === 'public/dedup-on';
export const isPoison = (n: number): boolean => n % 5 === 4;
export const failsOnce = (n: number): boolean => n % 7 === 3;
export const startsWorkflow = (n: number): boolean => n % 3 === 0;
export const inputKey = (n: number): string => `key-${n % KEYS}`;

/** Sends results from each input partition to both output partitions, and therefore to both brokers. */
export const outputKey = (n: number): string => `key-${Math.floor((n % KEYS) / 2)}`;

export function outputsOf(n: number): readonly Output[] {
  const always: Output[] = [isPoison(n) ? DEAD_LETTERS : 'forwarded', 'ordered', 'committed', 'relayed'];
  return startsWorkflow(n) ? [...always, 'completed'] : always;
}

export function fullName(namespace: Namespace, topic: TopicName): string {
  return `persistent://${namespace}/${topic}`;
}

export function partitionsOf(namespace: Namespace, topic: TopicName): readonly string[] {
  const name = fullName(namespace, topic);
  return topic === DEAD_LETTERS ? [name] : Array.from({ length: PARTITIONS }, (_, at) => `${name}-partition-${at}`);
}
