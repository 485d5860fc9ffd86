// Generates a workflow program, and what its operator does.
import { scattered } from '../../support/seeded.js';

export type Leaf =
  /** A step with a refund. `failsOn` lists the calls that are declined, counted across runs. */
  | { readonly kind: 'pay'; readonly name: string; readonly seconds: number; readonly failsOn: readonly number[] }
  | { readonly kind: 'work'; readonly name: string; readonly seconds: number; readonly failsOn: readonly number[] }
  /** A step that fails on its first call. The fix ignores its failure. */
  | { readonly kind: 'optional'; readonly name: string }
  /** Plain code throws: a bug until the fix, and a business rule always. */
  | { readonly kind: 'bug' | 'refusal' }
  | { readonly kind: 'sleep' | 'signal'; readonly name: string; readonly seconds: number }
  | { readonly kind: 'publish' };

export type Part =
  | Leaf
  | { readonly kind: 'sequence' | 'all'; readonly parts: readonly Part[] }
  /** Each part runs in a scope of its own. */
  | { readonly kind: 'race'; readonly name: string; readonly parts: readonly Part[] }
  | { readonly kind: 'scope'; readonly name: string; readonly body: Part; readonly timeoutSeconds?: number | undefined }
  | { readonly kind: 'child'; readonly name: string; readonly body: Part }
  | { readonly kind: 'fallback' | 'rethrow' | 'finally'; readonly body: Part; readonly handler: Part };

const ACTIONS = [
  ...(['retry', 'retry', 'retry', 'retry from', 'fork', 'fork from', 'fix', 'fix', 'signal'] as const),
  ...(['cancel', 'terminate', 'terminate children', 'terminate children', 'crash'] as const),
];

export interface Action {
  readonly kind: (typeof ACTIONS)[number];
  /** The time since the previous action. */
  readonly afterMs: number;
  /** The first step of `retry from` and `fork from`. */
  readonly from: string;
}

export interface Program {
  readonly body: Part;
  readonly actions: readonly Action[];
}

/** Longer than most programs take. */
export const LONG_PAUSE_MS = 40_000;

export function generateProgram(seed: number): Program {
  const generator = new Generator(seed);
  const body = generator.body();
  return { body, actions: generator.actions() };
}

class Generator {
  readonly #random: () => number;
  readonly #stepNames: string[] = [];
  #nameCount = 0;

  constructor(seed: number) {
    this.#random = scattered(seed);
  }

  body(): Part {
    const parts = this.#several(1, 3, () => this.#part(3));
    // A late failure leaves the earlier scopes' refunds for a retry to keep.
    if (this.#below(2) === 0) parts.push({ ...this.#step('work'), failsOn: this.#pick([[1], [1], [1, 2]]) });
    return { kind: 'sequence', parts };
  }

  actions(): readonly Action[] {
    const actions: Action[] = [];
    for (let left = 1 + this.#below(6); left > 0; left--) {
      const follows = /^(cancel|terminate|fix)/.test(actions.at(-1)?.kind ?? '') && this.#below(3) > 0;
      const kind = follows
        ? this.#pick(['retry', 'retry', 'retry', 'retry from', 'fork'] as const)
        : this.#pick(ACTIONS);
      const interrupts = /^(cancel|terminate|crash|signal)/.test(kind);
      // Steps end on whole seconds after an action, so an interruption falls between them.
      const afterMs = interrupts ? 1_000 * this.#below(8) + 500 : LONG_PAUSE_MS;
      actions.push({ kind, afterMs, from: this.#pick(this.#stepNames) });
    }
    return actions;
  }

  #part(depth: number): Part {
    if (depth === 0) return this.#leaf();
    const inner = (): Part => this.#part(depth - 1);
    const kinds = [
      'leaf',
      'sequence',
      'all',
      'all',
      'race',
      'scope',
      'child',
      'handled',
      'handled',
      'handled',
    ] as const;
    const kind = this.#pick(kinds);
    switch (kind) {
      case 'leaf':
        return this.#leaf();
      case 'sequence':
      case 'all':
        return { kind, parts: this.#several(2, 3, inner) };
      case 'race':
        return { kind, name: this.#name('race'), parts: this.#several(2, 2, () => this.#paying(depth)) };
      case 'scope':
        return this.#scope(depth);
      case 'child':
        return { kind, name: this.#stepName('child'), body: this.#paying(depth) };
      case 'handled':
        return {
          kind: this.#pick(['fallback', 'fallback', 'rethrow', 'finally'] as const),
          body: this.#below(5) === 0 ? inner() : this.#scope(depth),
          handler: this.#step(this.#pick(['pay', 'work'] as const)),
        };
    }
  }

  #scope(depth: number): Part {
    const timeoutSeconds = this.#below(5) === 0 ? 1.25 + this.#below(5) : undefined;
    return { kind: 'scope', name: this.#name('scope'), body: this.#paying(depth), timeoutSeconds };
  }

  /** A payment, before or beside work that may fail. */
  #paying(depth: number): Part {
    const parts = [this.#step('pay'), ...this.#several(1, 2, () => this.#part(this.#below(depth)))];
    return { kind: this.#below(4) === 0 ? 'all' : 'sequence', parts };
  }

  #leaf(): Leaf {
    const kinds = ['pay', 'pay', 'pay', 'work', 'work', 'work', 'work', 'work', 'bug', 'bug', 'optional'] as const;
    const kind = this.#pick([
      ...kinds,
      'sleep',
      'signal',
      'publish',
      this.#below(3) === 0 ? 'refusal' : 'work',
    ] as const);
    switch (kind) {
      case 'pay':
      case 'work':
        return this.#step(kind);
      case 'optional':
        return { kind, name: this.#stepName(kind) };
      case 'sleep':
      case 'signal':
        return { kind, name: this.#name(kind), seconds: 1 + this.#below(6) };
      case 'bug':
      case 'refusal':
      case 'publish':
        return { kind };
    }
  }

  #step(kind: 'pay' | 'work'): Extract<Part, { kind: 'pay' | 'work' }> {
    const fails = this.#below(kind === 'pay' ? 8 : 3) === 0;
    const failsOn = fails ? this.#pick(kind === 'pay' ? [[1], [2], [2]] : [[1], [1], [2], [1, 2]]) : [];
    return { kind, name: this.#stepName(kind), seconds: this.#below(5), failsOn };
  }

  #stepName(prefix: string): string {
    const name = this.#name(prefix);
    this.#stepNames.push(name);
    return name;
  }

  #name(prefix: string): string {
    this.#nameCount += 1;
    return `${prefix}${this.#nameCount}`;
  }

  #several(min: number, max: number, create: () => Part): Part[] {
    return Array.from({ length: min + this.#below(max - min + 1) }, create);
  }

  #pick<T>(choices: readonly T[]): T {
    return choices[this.#below(choices.length)]!;
  }

  #below(limit: number): number {
    return Math.floor(this.#random() * limit);
  }
}
