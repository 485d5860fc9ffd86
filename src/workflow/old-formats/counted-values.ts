// Random values in journal formats 1 to 3 depend on the number of commands so far, patches included.
import type { KeptTurn, RunOrigin } from '../../core/formats/workflow-journal.js';
import type { RandomValues } from '../values/run-values.js';
import { SeededRandomValues, generateUuid } from '../values/seeded-values.js';

export class CountedValues implements RandomValues {
  readonly #values: SeededRandomValues;
  readonly #commandCount: () => number;
  readonly #current: RandomValues | undefined;
  /** The difference between the earlier run's command count and this run's. */
  #offset = 0;
  #delegate: RandomValues | undefined;

  /** @param current set in a newer run that retries such a journal. It serves the turns that are not kept from there. */
  constructor(seed: string, inherited: RunOrigin['seeds'], commandCount: () => number, current?: RandomValues) {
    this.#values = new SeededRandomValues(seed, inherited);
    this.#commandCount = commandCount;
    this.#current = current;
  }

  beginTurn(turn: number, kept: KeptTurn | undefined): void {
    this.#delegate = kept?.counted === undefined ? this.#current : undefined;
    this.#delegate?.beginTurn(turn, kept);
    if (kept?.counted?.commands !== undefined) this.#offset = kept.counted.commands - this.#commandCount();
  }

  random(): number {
    return this.#delegate?.random() ?? this.#next() / 2 ** 32;
  }

  uuid(): string {
    return this.#delegate?.uuid() ?? generateUuid(() => this.#next());
  }

  #next(): number {
    return this.#values.next(this.#commandCount() + this.#offset);
  }
}
