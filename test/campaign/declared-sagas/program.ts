// The program of an order as plain data, and its generator. Each order pays first, and has one shipment.
import { minutes, seconds } from 'pulsework';
import { scattered } from '../../support/seeded.js';

/** What the step's `compensate` says: a function, `'unnecessary'`, `'impossible'` or nothing. */
export type Work = 'payment' | 'mail' | 'shipment' | 'undeclared';

export interface Step {
  readonly kind: 'step';
  readonly name: string;
  readonly work: Work;
  readonly route: 'local' | 'map' | 'remote' | 'transactional';
  readonly durationMs: number;
  readonly usesSignal: boolean;
  /** How its provider behaves for `troubleMs` from the start of the order. */
  readonly trouble: 'loses answers' | 'is down' | 'declines' | undefined;
  readonly troubleMs: number;
}

export type Statement =
  | Step
  | { readonly kind: 'sleep' | 'signal'; readonly name: string; readonly ms: number }
  | { readonly kind: 'all'; readonly branches: readonly Block[] }
  | { readonly kind: 'race'; readonly name: string; readonly branches: readonly Block[] }
  | {
      readonly kind: 'scope';
      readonly name: string;
      readonly body: Block;
      readonly ms: number;
      readonly isCaught: boolean;
    }
  | { readonly kind: 'child'; readonly runs: Runs; readonly compensate: 'function' | 'unnecessary' | undefined };

export type Block = readonly Statement[];
/** The workflow continues as new after each block but the last. */
export type Runs = readonly Block[];

export interface Order {
  readonly id: string;
  readonly type: 'order' | 'timed-order';
  readonly runs: Runs;
  readonly cancelAtMs: number | undefined;
  readonly signalAtMs: number;
}

export interface Story {
  readonly orders: readonly Order[];
  readonly crashesAtMs: readonly number[];
  readonly operatorSeed: number;
}

const ORDERS_PER_STORY = 10;
const MAX_DEPTH = 2;
const LEAVES = ['payment', 'payment', 'mail', 'undeclared', 'sleep', 'signal'] as const;
const ALL_KINDS = [...LEAVES, 'all', 'race', 'scope', 'child', 'child'] as const;
const PLACES_OF_SHIPMENT = ['plain', 'plain', 'child', 'scope', 'all', 'all', 'race'] as const;

export function generateStory(seed: number): Story {
  return new StoryGenerator(seed).story();
}

export function stepsOf(block: Block): readonly Step[] {
  return block.flatMap((each) => {
    if (each.kind === 'step') return each;
    if ('branches' in each) return each.branches.flatMap(stepsOf);
    if (each.kind === 'child') return each.runs.flatMap(stepsOf);
    return each.kind === 'scope' ? stepsOf(each.body) : [];
  });
}

class StoryGenerator {
  readonly #random: () => number;
  #nameCount = 0;

  constructor(seed: number) {
    this.#random = scattered(seed);
  }

  story(): Story {
    return {
      orders: Array.from({ length: ORDERS_PER_STORY }, (_, index) => this.#order(`order-${index + 1}`)),
      crashesAtMs: this.#chance(0.5) ? [] : [this.#below(seconds(30)), seconds(30) + this.#below(seconds(60))],
      operatorSeed: this.#below(2 ** 31),
    };
  }

  #order(id: string): Order {
    const after = this.#chance(0.5) ? this.#block(0) : [];
    const main = [this.#step('payment'), ...this.#block(0), this.#shipment(0), ...after];
    return {
      id,
      type: this.#chance(0.25) ? 'timed-order' : 'order',
      runs: this.#chance(0.15) ? [main, [this.#wait('sleep')]] : [main],
      cancelAtMs: this.#chance(0.55) ? this.#below(seconds(60)) : undefined,
      signalAtMs: this.#below(seconds(40)),
    };
  }

  #shipment(depth: number): Statement {
    const place = depth > 1 ? 'plain' : this.#pick(PLACES_OF_SHIPMENT);
    if (place === 'plain') return this.#step('shipment');
    const before = this.#chance(0.4) ? [this.#step('payment')] : [];
    const after = this.#chance(0.4) ? [this.#statement(MAX_DEPTH)] : [];
    const body = [...before, this.#shipment(depth + 1), ...after];
    switch (place) {
      case 'child':
        return {
          kind: 'child',
          runs: this.#chance(0.3) ? [body, [this.#wait('sleep')]] : [body],
          compensate: undefined,
        };
      case 'scope':
        return { ...this.#scope(body), isCaught: false };
      case 'all':
        return { kind: 'all', branches: [body, this.#block(0)] };
      case 'race':
        return { kind: 'race', name: this.#name('race'), branches: [body, [this.#wait('sleep')]] };
    }
  }

  #block(depth: number): Block {
    return Array.from({ length: 1 + this.#below(2) }, () => this.#statement(depth + 1));
  }

  #statement(depth: number): Statement {
    const kind = this.#pick(depth < MAX_DEPTH ? ALL_KINDS : LEAVES);
    switch (kind) {
      case 'payment':
      case 'mail':
      case 'undeclared':
        return this.#step(kind);
      case 'sleep':
      case 'signal':
        return this.#wait(kind);
      case 'all':
        return { kind, branches: [this.#block(depth), this.#block(depth)] };
      case 'race':
        return { kind, name: this.#name(kind), branches: [this.#block(depth), this.#block(depth)] };
      case 'scope':
        return this.#scope(this.#block(depth));
      case 'child': {
        const runs = this.#chance(0.2) ? [this.#block(depth), this.#block(depth)] : [this.#block(depth)];
        return { kind, runs, compensate: this.#pick(['function', 'function', 'unnecessary', undefined] as const) };
      }
    }
  }

  #scope(body: Block): Extract<Statement, { kind: 'scope' }> {
    return {
      kind: 'scope',
      name: this.#name('scope'),
      body,
      ms: seconds(3 + this.#below(40)),
      isCaught: this.#chance(0.5),
    };
  }

  #step(work: Work): Step {
    return {
      kind: 'step',
      name: this.#name(work),
      work,
      route: this.#pick(['local', 'local', 'local', 'map', 'remote', 'transactional'] as const),
      durationMs: seconds(this.#pick([1, 4, 12])) + this.#below(900),
      usesSignal: this.#chance(0.5),
      trouble: this.#chance(0.25)
        ? this.#pick(['loses answers', 'loses answers', 'is down', 'declines'] as const)
        : undefined,
      troubleMs: this.#pick([seconds(45), minutes(20), minutes(100)]),
    };
  }

  #wait(kind: 'sleep' | 'signal'): Statement {
    return { kind, name: this.#name(kind), ms: seconds(1 + this.#below(20)) };
  }

  #name(kind: string): string {
    this.#nameCount += 1;
    return `${kind} ${this.#nameCount}`;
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
