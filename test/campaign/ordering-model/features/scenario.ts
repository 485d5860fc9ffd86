// A generated combination of handler options, slow hooks and faults, with the result that a sequential loop would give.
import { createHash } from 'node:crypto';

const DELAYS = [
  'onReceive',
  'schema',
  'beforeNext',
  'handler',
  'afterNext',
  'outputSchema',
  'aroundPublish',
  'network',
] as const;
const OPTIONS = [
  'idempotent',
  'attemptStore',
  'batchedInput',
  'batchedOutput',
  'twoOutputs',
  'fewOutputs',
  'timeout',
  'trickle',
] as const;
const FAULTS = ['poison', 'undecodable', 'pause', 'unload', 'deploy', 'crash', 'outputOutage', 'abort'] as const;
/** Without `ordering`, later messages may overtake in these cases. */
const WITH_ORDERING = [
  'retry',
  'throw',
  'defer',
  'dependencyDown',
  'fairness',
  'breaker',
  'scaleUp',
  'unknownCommit',
] as const;
const SHAPES = ['batch', 'transactional', 'group', 'concurrent', 'manyPerKey'] as const;
const MODES = [
  { type: 'failover', ordering: 'none' },
  { type: 'failover', ordering: 'key' },
  { type: 'failover', ordering: 'partition' },
  { type: 'key-shared', ordering: 'key', orderedNegativeAck: 'disabled' },
] as const;

export type Feature = (typeof DELAYS | typeof OPTIONS | typeof FAULTS | typeof WITH_ORDERING | typeof SHAPES)[number];
export const PRODUCER_BATCH_SIZE = 3;
export const INPUTS = Array.from({ length: 18 }, (_, n) => n);

export class Scenario {
  readonly mode: (typeof MODES)[number];
  readonly features: ReadonlySet<Feature>;
  readonly #draws = new Map<string, number>();

  constructor(
    readonly seed: number,
    features?: readonly Feature[],
  ) {
    this.mode = MODES[seed % MODES.length]!;
    this.features = new Set(features ?? this.#drawFeatures());
  }

  /** A number in [0, 1) that depends only on the seed and the name, so that removing a feature changes nothing else. */
  draw(name: string): number {
    const value =
      this.#draws.get(name) ?? createHash('md5').update(`${this.seed} ${name}`).digest().readUInt32BE() / 2 ** 32;
    this.#draws.set(name, value);
    return value;
  }

  has(feature: Feature): boolean {
    return this.features.has(feature);
  }

  strikes(fault: Feature, n: number): boolean {
    return this.has(fault) && this.draw(`${fault} ${n}`) < 0.15;
  }

  startMsOf(fault: Feature): number {
    return Math.floor(this.draw(`start ${fault}`) ** 2 * 800);
  }

  keyOf(input: number): string {
    const entry = this.has('batchedInput') ? Math.floor(input / PRODUCER_BATCH_SIZE) : input;
    return 'abc'.charAt(this.draw(`key ${entry}`) * 3);
  }

  queueOf(input: number): string {
    return this.mode.ordering === 'key' ? this.keyOf(input) : 'all';
  }

  /** The whole part of an output is its input. */
  outputsOf(input: number): number[] {
    if (this.has('fewOutputs') && this.draw(`silent ${input}`) < 0.5) return [];
    return this.has('twoOutputs') ? [input, input + 0.5] : [input];
  }

  get goodInputs(): number[] {
    return INPUTS.filter((n) => !this.strikes('poison', n) && !this.strikes('undecodable', n));
  }

  /** The documented limits: the open transaction or the idempotency claim of a crashed worker holds back its input. */
  get mayReorder(): boolean {
    const { ordering } = this.mode;
    const hidesInput = this.has('transactional') && (ordering !== 'partition' || this.has('batchedInput'));
    return this.has('crash') && (hidesInput || (this.has('idempotent') && ordering === 'none'));
  }

  get mayDuplicate(): boolean {
    // An unload makes the in-memory broker forget the committed messages of a producer batch.
    if (this.has('transactional')) return this.has('batchedInput') && this.has('unload');
    return (['crash', 'unload', 'deploy', 'scaleUp'] as const).some((fault) => this.has(fault));
  }

  #drawFeatures(): Feature[] {
    const some = (names: readonly Feature[], share: number) => names.filter((name) => this.draw(name) < share);
    const drawn = [
      ...some(DELAYS, 0.35),
      ...some([...OPTIONS, ...FAULTS, ...WITH_ORDERING], 0.22),
      ...some(SHAPES, 0.6),
    ];
    const excluded: Feature[] = [];
    if (this.mode.ordering === 'none') excluded.push(...WITH_ORDERING, 'concurrent', 'manyPerKey');
    else if (drawn.includes('batch') && drawn.includes('manyPerKey')) excluded.push('idempotent', 'fairness');
    if (this.mode.ordering === 'key') excluded.push('transactional');
    return drawn.filter((name) => !excluded.includes(name));
  }
}
