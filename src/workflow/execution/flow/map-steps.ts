// Implements `flow.map`. An item's step is issued only when an earlier one has ended, so the cost of a turn depends on
// the concurrency and not on the number of items.
//
// An item in a backoff can give up its slot. The worker records that as a signal to the map, so that a replay, a retry
// and a fork issue the next item at the same point.
import { describeValue } from '../../../core/base/errors.js';
import { OptionChecker } from '../../../core/base/options.js';
import type { HandledSignal, JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { PromiseScope } from '../../../ports/workflow/nondeterminism-detector.js';
import type { MapOptions, RunningStep, StepOptions } from '../../define/step-options.js';
import type { MapSlots, StepSpec } from '../command-specs.js';
import { WorkflowError } from '../../define/workflow-errors.js';
import type { RuleAdoption } from '../../old-formats/rule-adoption.js';
import { objectHashOf, readKeys } from './map-items.js';
import { createStepSpec } from './step-command.js';

const DEFAULT_CONCURRENCY = 10;
/** Keeps an outage from using up the attempts of the whole list. */
const MAX_FREED_ITEMS_PER_SLOT = 10;
const START_SUFFIX = ': concurrency';
const STOP_CODES = new Set(['WORKFLOW_CANCELLED', 'WORKFLOW_SCOPE_CANCELLED', 'WORKFLOW_TIMED_OUT']);

interface MapHost {
  readonly promises: PromiseScope;
  readonly isCancelled: boolean;
  /** False once the run is ending. */
  readonly acceptsUpdates: boolean;
  readonly ruleAdoption: RuleAdoption;
}

export type MapArguments = readonly [
  name: string,
  items: readonly unknown[],
  run: (item: unknown, context: RunningStep) => unknown,
  options?: MapOptions<never>,
];
type IssueStep = (name: string, createStep: () => StepSpec) => Promise<unknown>;
type FreedItem = NonNullable<HandledSignal['freedItem']>;

/** @returns the key of each item, or none without that option. @throws ConfigurationError */
export function checkMapArguments(...[name, items, run, options = {}]: MapArguments): readonly unknown[] {
  const check = new OptionChecker(`map ${JSON.stringify(name)}`);
  check.required({ name, run }, { name: 'a non-empty string', run: 'a function' });
  check.nonEmptyString('name', name);
  check.function('run', run);
  if (!Array.isArray(items)) check.problem(`"items" must be an array, got ${describeValue(items)}`);
  if (check.object('options', options, '{ concurrency }')) {
    check.positiveInteger('concurrency', options['concurrency']);
    check.function('key', options['key']);
  }
  check.throwIfAny();
  const { concurrency: _concurrency, key, limit, ...stepOptions } = options;
  createStepSpec(name, () => undefined, { ...stepOptions, limit: typeof limit === 'function' ? undefined : limit });
  return key === undefined ? [] : readKeys(items, key, check);
}

/** Whether an entry is the result of the step with which a map records its concurrency. That step has no effect. */
export function isMapStart(name: string | undefined, entry: JournalEntry | undefined): boolean {
  return entry?.kind === 'completed' && entry.itemCount !== undefined && name?.endsWith(START_SUFFIX) === true;
}

/** The maps of one execution. */
export class Maps {
  readonly #host: MapHost;
  readonly #countByName: Map<string, number> = new Map();
  /** Each has the asynchronous context of its call, which includes the scope. */
  readonly #running: Map<ItemPool, unknown> = new Map();

  constructor(host: MapHost) {
    this.#host = host;
  }

  get isEmpty(): boolean {
    return this.#running.size === 0;
  }

  /** Recorded histories depend on the number of `await`s between a result and the next command. */
  async run(
    issue: IssueStep,
    keys: readonly unknown[],
    ...[name, given, run, options = {}]: MapArguments
  ): Promise<unknown[]> {
    const { concurrency = DEFAULT_CONCURRENCY, key: _key, limit, ...stepOptions } = options;
    const items = [...given];
    const ordinal = this.#countByName.get(name) ?? 0;
    this.#countByName.set(name, ordinal + 1);
    const host = this.#host;
    /** The stops that cleanup has put off until its last item. */
    const stops: unknown[] = [];
    const finishes = (): boolean => options.onCancel === 'finish' && host.ruleAdoption.adopt();
    const putsOff = (error: unknown): boolean => {
      if (!isStop(error) || !finishes()) return false;
      stops.push(error);
      return true;
    };
    // The concurrency decides the order of the commands. Recording it lets a deploy change it.
    const record = (isCleanup: boolean): Promise<unknown> =>
      issue(`${name}${START_SUFFIX}`, () => ({
        ...createStepSpec(name, () => concurrency, isCleanup ? { onCancel: 'finish' } : undefined),
        mapRole: { kind: 'start', name, itemCount: items.length },
      }));
    let recorded = 1;
    try {
      const isStopping = host.isCancelled || !host.acceptsUpdates;
      if (items.length > 1) recorded = Number(await record(isStopping && finishes()));
    } catch (error) {
      if (!putsOff(error)) throw error;
      recorded = Number(await record(true));
    }
    const optionsOf = (item: unknown): StepOptions<never> =>
      limit === undefined ? stepOptions : { ...stepOptions, limit: typeof limit === 'function' ? limit(item) : limit };
    const runItem = (index: number): Promise<unknown> =>
      issue(name, () => ({
        ...createStepSpec(name, (context) => run(items[index], context), optionsOf(items[index])),
        mapRole: {
          kind: 'item',
          name,
          itemCount: items.length,
          map,
          index,
          item: items[index],
          items,
          objectHash: objectHashOf(items[index]),
          key: keys[index],
        },
      }));
    const map = new ItemPool({
      name,
      ordinal,
      concurrency: recorded || concurrency,
      length: items.length,
      runItem,
      putsOff,
    });
    this.#running.set(map, this.#host.promises.context);
    await Promise.all(Array.from({ length: Math.min(map.concurrency, items.length) }, () => map.useSlot()));
    for (const slot of map.reusedSlots) await slot;
    this.#running.delete(map);
    if (map.errors.length > 0) throw map.errors[0];
    if (stops.length > 0) throw stops[0];
    return map.results;
  }

  holdsSlot(item: FreedItem): boolean {
    return this.#find(item) !== undefined;
  }

  /** Call in a turn. */
  freeSlot(item: FreedItem): void {
    const map = this.#find(item);
    if (map !== undefined) this.#host.promises.withContext(this.#running.get(map), () => map.freeSlot(item.index));
  }

  #find({ map: name, ordinal, index }: FreedItem): ItemPool | undefined {
    return [...this.#running.keys()].find(
      (map) => map.name === name && map.ordinal === ordinal && map.holdsSlot(index),
    );
  }
}

interface PoolOptions extends Omit<MapSlots, 'mayFreeSlot'> {
  readonly length: number;
  runItem(index: number): Promise<unknown>;
  /** Whether the remaining items run in spite of an error. */
  putsOff(error: unknown): boolean;
}

class ItemPool implements MapSlots {
  readonly name: string;
  readonly ordinal: number;
  readonly concurrency: number;
  readonly results: unknown[];
  readonly errors: unknown[] = [];
  /** The calls of `useSlot` that took over from an item in a backoff. */
  readonly reusedSlots: Promise<void>[] = [];
  readonly #options: PoolOptions;
  readonly #withSlot: Set<number> = new Set();
  readonly #withoutSlot: Set<number> = new Set();
  #nextIndex = 0;

  constructor(options: PoolOptions) {
    this.name = options.name;
    this.ordinal = options.ordinal;
    this.concurrency = options.concurrency;
    this.results = Array.from({ length: options.length });
    this.#options = options;
  }

  /** Runs items one after another, until none is left or one has given up the slot. */
  async useSlot(): Promise<void> {
    while (this.#hasNextItem) {
      const index = this.#nextIndex++;
      this.#withSlot.add(index);
      try {
        this.results[index] = await this.#options.runItem(index);
      } catch (error) {
        if (this.#nextIndex === this.results.length || !this.#options.putsOff(error)) this.errors.push(error);
      }
      this.#withSlot.delete(index);
      if (this.#withoutSlot.delete(index)) return;
    }
  }

  holdsSlot(index: number): boolean {
    return this.#withSlot.has(index);
  }

  /** A concurrency of 1 promises the order of the list. */
  mayFreeSlot(index: number): boolean {
    const hasRoom = this.concurrency > 1 && this.#withoutSlot.size < MAX_FREED_ITEMS_PER_SLOT * this.concurrency;
    return hasRoom && this.#hasNextItem && this.holdsSlot(index);
  }

  freeSlot(index: number): void {
    this.#withSlot.delete(index);
    this.#withoutSlot.add(index);
    this.reusedSlots.push(this.useSlot());
  }

  get #hasNextItem(): boolean {
    return this.#nextIndex < this.results.length && this.errors.length === 0;
  }
}

function isStop(error: unknown): boolean {
  return error instanceof WorkflowError && STOP_CODES.has(error.code);
}
