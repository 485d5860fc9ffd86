// The outside world of one order. It recognises a repeated idempotency key, and judges the effects without any history.
import { statementsOf, stepsOf, type Block, type Program } from './program.js';

export interface Call {
  readonly name: string;
  readonly ms: number;
  /** The keys of the payments and locks on which the step relies. */
  readonly needs: readonly string[];
}

export class Refused extends Error {}

export class Provider {
  readonly violations = new Set<string>();
  trouble: Program['trouble'];
  /** A run that is stopping may finish a step after its lock is released, so only a healthy rerun is checked. */
  checksNeeds = false;
  readonly #effects = new Map<string, { readonly name: string; isLive: boolean }>();
  readonly #wait: (ms: number) => Promise<void>;

  constructor(trouble: Program['trouble'], wait: (ms: number) => Promise<void>) {
    this.trouble = trouble;
    this.#wait = wait;
  }

  /** @returns the key, which identifies the effect */
  async perform({ name, ms, needs }: Call, key: string): Promise<string> {
    const trouble = this.trouble?.step === name ? this.trouble.kind : undefined;
    if (trouble === undefined || trouble === 'lost answer') this.#apply(name, key, needs);
    await this.#wait(ms);
    if (trouble === undefined) return key;
    throw trouble.startsWith('lost') ? new Error('socket hang up') : new Refused('refused');
  }

  refund(key: string): void {
    if (this.trouble?.kind === 'failing refund') throw new Error('refunds are down');
    this.undo(key);
  }

  undo(key: string): void {
    const effect = this.#effects.get(key);
    if (effect !== undefined) effect.isLive = false;
  }

  undoAll(block: Block): void {
    const names = new Set(statementsOf(block).map(({ name }) => name));
    for (const effect of this.#effects.values()) effect.isLive &&= !names.has(effect.name);
  }

  isLive(key: string): boolean {
    return this.#effects.get(key)?.isLive === true;
  }

  /** Call when the order has completed. */
  audit(body: Block): void {
    for (const { name } of stepsOf(body)) if (!this.#hasLive(name)) this.violations.add(`${name} is missing`);
    for (const statement of statementsOf(body)) {
      const name = statement.kind === 'fallback' ? statement.first.name : statement.name;
      const mustBeUndone = statement.kind === 'lock' || statement.kind === 'fallback';
      if (mustBeUndone && this.#hasLive(name)) this.violations.add(`${name} is left`);
    }
  }

  #apply(name: string, key: string, needs: readonly string[]): void {
    if (this.checksNeeds && !needs.every((each) => this.isLive(each))) {
      this.violations.add(`${name} relies on undone work`);
    }
    if (this.#effects.has(key)) return;
    if (this.#hasLive(name)) this.violations.add(`${name} is doubled`);
    this.#effects.set(key, { name, isLive: true });
  }

  #hasLive(name: string): boolean {
    return [...this.#effects.values()].some((effect) => effect.name === name && effect.isLive);
  }
}
