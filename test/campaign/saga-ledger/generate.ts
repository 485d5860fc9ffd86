// Generates a story from a seed.
import { hours, minutes, seconds } from 'pulsework';
import { scattered } from '../../support/seeded.js';
import {
  isSaga,
  type Answers,
  type Block,
  type Charge,
  type FleetEvent,
  type Order,
  type Outage,
  type Runs,
  type Scope,
  type Ship,
  type Statement,
  type Story,
} from './story.js';

export const ORDERS_PER_STORY = 10;
export const WORKER_COUNT = 2;

const MAX_DEPTH = 3;
const LEAVES = ['charge', 'charge', 'charge', 'charge', 'ship', 'ship', 'sleep', 'fail'] as const;
const ALL_KINDS = [...LEAVES, 'parallel', 'parallel', 'scope', 'scope', 'child', 'child', 'child'] as const;

export interface StoryOptions {
  /** Without faults, every order completes. @default true */
  readonly hasFaults?: boolean | undefined;
}

export function generateStory(seed: number, { hasFaults = true }: StoryOptions = {}): Story {
  return new StoryGenerator(seed, hasFaults).story();
}

class StoryGenerator {
  readonly #random: () => number;
  readonly #hasFaults: boolean;
  #nameCount = 0;

  constructor(seed: number, hasFaults: boolean) {
    this.#random = scattered(seed);
    this.#hasFaults = hasFaults;
  }

  story(): Story {
    const orders = Array.from({ length: ORDERS_PER_STORY }, (_, index) => this.#order(`order-${index + 1}`));
    const events = this.#hasFaults ? this.#events() : [];
    return { orders, events, operatorSeed: this.#below(2 ** 31) };
  }

  #order(id: string): Order {
    return {
      id,
      type: this.#fault(0.2, () => this.#pick(['timed-order', 'timed-order-with-grace'] as const)) ?? 'order',
      runs: this.#runs(0),
      cancelAtMs: this.#fault(0.35, () => this.#moment()),
      outage: this.#fault(0.3, () => this.#outage()),
    };
  }

  #outage(): Outage {
    return {
      fromMs: seconds(this.#below(20)),
      forMs: this.#pick([seconds(20), minutes(20), hours(24)]),
      hasEffects: this.#chance(0.5),
    };
  }

  #events(): FleetEvent[] {
    const faults = this.#repeat(0, 3, (): FleetEvent => {
      const atMs = this.#moment();
      const kind = this.#pick(['crash', 'crash', 'restart', 'database outage'] as const);
      if (kind === 'database outage') return { atMs, kind, forMs: seconds(2 + this.#below(60)) };
      return { atMs, kind, worker: this.#below(WORKER_COUNT) };
    });
    const deploys = this.#repeat(2, 2, (): FleetEvent => ({ atMs: this.#moment(), kind: 'deploy' }));
    return [...faults, ...deploys].toSorted((a, b) => a.atMs - b.atMs);
  }

  /** Most moments fall into the work of a healthy order. The others find steps that retry or have given up. */
  #moment(): number {
    const spanMs = this.#pick([seconds(10), seconds(40), seconds(40), minutes(3), minutes(15), minutes(90)]);
    return this.#below(spanMs);
  }

  #runs(depth: number): Runs {
    const count = this.#chance(0.2) ? 2 : 1;
    return Array.from({ length: count }, () => {
      const block = this.#block(depth);
      const needsCharge = depth === 0 || !isSaga(block);
      return needsCharge ? [this.#charge(), ...block] : block;
    });
  }

  #block(depth: number): Block {
    return this.#repeat(1, depth === 0 ? 3 : 2, () => this.#statement(depth + 1));
  }

  #statement(depth: number): Statement {
    const kind = this.#pick(depth < MAX_DEPTH ? ALL_KINDS : LEAVES);
    switch (kind) {
      case 'charge':
        return this.#charge();
      case 'ship':
        return this.#ship();
      case 'sleep':
        return this.#sleep();
      case 'fail':
        return this.#fault(0.7, () => ({ kind })) ?? this.#sleep();
      case 'parallel':
        return { kind, branches: this.#repeat(2, 3, () => this.#block(depth)) };
      case 'scope':
        return this.#scope(depth);
      case 'child':
        return { kind, runs: this.#runs(depth), isCompensated: this.#chance(0.4) };
    }
  }

  #sleep(): Statement {
    return { kind: 'sleep', name: this.#name('sleep'), ms: seconds(1 + this.#below(20)) };
  }

  #charge(): Charge {
    const route = this.#pick(['local', 'local', 'local', 'map', 'remote', 'throwing remote'] as const);
    return {
      kind: 'charge',
      name: this.#name(`${route} charge`),
      route,
      answers: this.#answers(0.05),
      refundAnswers: { lost: this.#lostAnswers(0.04) },
      timeoutMs: this.#fault(0.15, () => seconds(10)),
      onAbort: this.#pick([undefined, undefined, 'ignore', 'return'] as const),
    };
  }

  #ship(): Ship {
    return {
      kind: 'ship',
      name: this.#name('ship'),
      answers: this.#answers(0.3),
      isCaught: this.#chance(0.25),
      onAbort: this.#pick([undefined, 'ignore'] as const),
    };
  }

  #answers(shareOfSilence: number): Answers {
    return {
      delayMs: this.#fault(0.2, () => this.#pick([seconds(25), seconds(90), minutes(20)])) ?? seconds(this.#below(5)),
      lost: this.#lostAnswers(shareOfSilence),
      isDeclined: this.#fault(0.05, () => true),
      isUnreachable: this.#fault(shareOfSilence / 2, () => true),
    };
  }

  #lostAnswers(shareOfSilence: number): Answers['lost'] {
    return this.#fault(shareOfSilence, () => 'all' as const) ?? this.#fault(0.25, () => 1 + this.#below(3));
  }

  #scope(depth: number): Scope {
    const timeoutMs = this.#fault(0.5, () => seconds(1 + this.#below(30)));
    return {
      kind: 'scope',
      name: this.#name('scope'),
      body: this.#block(depth),
      isCaught: this.#chance(0.6),
      timeoutMs,
      graceMs: timeoutMs !== undefined && this.#chance(0.3) ? seconds(5) : undefined,
      raceMs: this.#fault(0.2, () => seconds(1 + this.#below(30))),
    };
  }

  #fault<T>(share: number, create: () => T): T | undefined {
    return this.#hasFaults && this.#chance(share) ? create() : undefined;
  }

  #name(kind: string): string {
    this.#nameCount += 1;
    return `${kind} ${this.#nameCount}`;
  }

  #repeat<T>(min: number, max: number, create: () => T): T[] {
    return Array.from({ length: min + this.#below(max - min + 1) }, create);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)]!;
  }

  #chance(share: number): boolean {
    return this.#random() < share;
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }
}
