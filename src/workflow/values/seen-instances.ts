// The class instances that a walk over a value has met. A walk can forget those of one part without copying the rest.

export class SeenInstances {
  readonly #instances: Set<unknown>;
  readonly #inOrder: unknown[];

  constructor(known: ReadonlySet<unknown> = new Set()) {
    this.#instances = new Set(known);
    this.#inOrder = [...known];
  }

  get size(): number {
    return this.#inOrder.length;
  }

  has(instance: unknown): boolean {
    return this.#instances.has(instance);
  }

  add(instance: unknown): void {
    if (this.#instances.has(instance)) return;
    this.#instances.add(instance);
    this.#inOrder.push(instance);
  }

  /** Forgets all later instances. */
  keepFirst(count: number): void {
    for (const instance of this.#inOrder.splice(count)) this.#instances.delete(instance);
  }
}
