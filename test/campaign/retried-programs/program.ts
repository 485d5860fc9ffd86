// Generates an order's program, and the trouble that ends its first run.
import { scattered } from '../../support/seeded.js';

/** `pay` has a compensation, and `work` has none. */
export interface Step {
  readonly kind: 'pay' | 'work';
  readonly name: string;
  readonly ms: number;
  readonly isRemote: boolean;
}

export type Statement =
  | Step
  /** The fix removes a `bug`, and adds the step of a `patch`. */
  | { readonly kind: 'sleep' | 'signal' | 'bug' | 'patch'; readonly name: string; readonly ms: number }
  | { readonly kind: 'map'; readonly name: string; readonly items: readonly Step[] }
  /** A scope pays for the first choice and always fails, so the code pays for the second. */
  | { readonly kind: 'fallback'; readonly name: string; readonly first: Step; readonly second: Step }
  | { readonly kind: 'all' | 'settled'; readonly name: string; readonly branches: readonly Block[] }
  /** A `lock` is released in a `finally` block. */
  | { readonly kind: 'lock' | 'scope' | 'child' | 'compensated child'; readonly name: string; readonly body: Block };

export type Block = readonly Statement[];

const TROUBLES = ['refusal', 'refusal', 'failing refund', 'lost answer', 'lost answer', 'lost request'] as const;
const STOPS = ['cancel', 'terminate'] as const;

export interface Stop {
  readonly kind: (typeof STOPS)[number];
  readonly afterMs: number;
}

export interface Program {
  readonly body: Block;
  /** How the provider treats one step until it is repaired. With `failing refund`, it also refuses all refunds. */
  readonly trouble: { readonly kind: (typeof TROUBLES)[number]; readonly step: string } | undefined;
  /** Stops the first run, and the first retry. */
  readonly stops: readonly (Stop | undefined)[];
  readonly onStepExhausted: 'fail' | undefined;
  readonly updateAtMs: number | undefined;
  readonly operatorSeed: number;
}

export function statementsOf(block: Block): Statement[] {
  return block.flatMap((statement) => [statement, ...blocksOf(statement).flatMap(statementsOf)]);
}

function blocksOf(statement: Statement): readonly Block[] {
  if ('branches' in statement) return statement.branches;
  if ('items' in statement) return [statement.items];
  if ('second' in statement) return [[statement.second]];
  return 'body' in statement ? [statement.body] : [];
}

/** The steps whose effect a completed order has. */
export function stepsOf(block: Block): Step[] {
  return statementsOf(block).filter((statement) => statement.kind === 'pay' || statement.kind === 'work') as Step[];
}

const LEAVES = ['pay', 'pay', 'pay', 'pay', 'work', 'work', 'work', 'sleep', 'signal', 'patch'] as const;
const BLOCKS = ['all', 'settled', 'lock', 'scope', 'child', 'compensated child', 'map', 'fallback'] as const;

function isLeaf(kind: string): kind is (typeof LEAVES)[number] {
  return LEAVES.some((leaf) => leaf === kind);
}

export function generateProgram(seed: number): Program {
  return new Generator(seed).program();
}

class Generator {
  readonly #random: () => number;
  #nameCount = 0;
  #hasBugs = false;

  constructor(seed: number) {
    this.#random = scattered(seed);
  }

  program(): Program {
    const cause = this.#pick(['provider', 'provider', 'provider', 'stop', 'stop', 'bug'] as const);
    this.#hasBugs = cause === 'bug';
    const last = this.#hasBugs ? this.#plain('bug') : this.#step('work');
    const body = [...this.#block(0, false), last];
    return {
      body,
      trouble: cause === 'provider' ? { kind: this.#pick(TROUBLES), step: this.#pick(stepsOf(body)).name } : undefined,
      stops: [cause === 'stop' ? this.#stop() : undefined, this.#below(4) === 0 ? this.#stop() : undefined],
      onStepExhausted: this.#pick([undefined, undefined, 'fail'] as const),
      updateAtMs: this.#below(4) === 0 ? this.#below(2_000) : undefined,
      operatorSeed: this.#below(2 ** 31),
    };
  }

  #stop(): Stop {
    return { kind: this.#pick(STOPS), afterMs: this.#below(2_000) };
  }

  #block(depth: number, isInChild: boolean): Block {
    return Array.from({ length: 1 + this.#below(depth === 0 ? 4 : 2) }, () => this.#statement(depth, isInChild));
  }

  #statement(depth: number, isInChild: boolean): Statement {
    if (this.#hasBugs && this.#below(8) === 0) return this.#plain('bug');
    const kind = this.#pick(depth > 1 ? LEAVES : [...LEAVES, ...BLOCKS]);
    return isLeaf(kind) ? this.#leaf(kind, isInChild) : this.#compound(kind, depth, isInChild);
  }

  #leaf(kind: (typeof LEAVES)[number], isInChild: boolean): Statement {
    switch (kind) {
      case 'pay':
      case 'work':
        return this.#step(kind);
      case 'sleep':
      case 'patch':
        return this.#plain(kind);
      case 'signal':
        return this.#plain(isInChild ? 'sleep' : kind);
    }
  }

  #compound(kind: (typeof BLOCKS)[number], depth: number, isInChild: boolean): Statement {
    switch (kind) {
      case 'map': {
        const itemKind = this.#pick(['pay', 'work'] as const);
        return { kind, name: this.#name(kind), items: Array.from({ length: 4 }, () => this.#step(itemKind)) };
      }
      case 'fallback':
        return { kind, name: this.#name(kind), first: this.#step('pay'), second: this.#step('pay') };
      case 'all':
      case 'settled':
        return { kind, name: this.#name(kind), branches: [1, 2].map(() => this.#block(depth + 1, isInChild)) };
      case 'lock':
      case 'scope':
      case 'child':
      case 'compensated child':
        return { kind, name: this.#name(kind), body: this.#block(depth + 1, isInChild || kind.endsWith('child')) };
    }
  }

  #step(kind: Step['kind']): Step {
    return { kind, name: this.#name(kind), ms: 100 + this.#below(900), isRemote: this.#below(5) === 0 };
  }

  #plain(kind: 'sleep' | 'signal' | 'bug' | 'patch'): Statement {
    return { kind, name: this.#name(kind), ms: 100 + this.#below(2_000) };
  }

  #name(kind: string): string {
    this.#nameCount += 1;
    return `${kind.replace(' ', '-')}-${this.#nameCount}`;
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)]!;
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }
}
