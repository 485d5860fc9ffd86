// Records which promises wait for which, in order to tell whether a promise feeds only races that are already decided.

export class PromiseNode {
  /** The promises created by `then`, `await` or a combinator on this one. */
  readonly subscribers: PromiseNode[] = [];
  /** The promise of the async function or callback that created this subscription. */
  caller: PromiseNode | undefined;
  /** Whether `caller` was taken from the functions that were still starting. */
  suspendedCaller = false;
  /** Where a promise without a parent was created. V8 formats the stack only if it is read. */
  readonly origin: { stack?: string } = {};
  hasParent = false;
  isRace = false;
  isSettled = false;
  /** Once the function behind this promise has returned another promise: the subscription to that promise. */
  returned: PromiseNode | undefined;
}

/**
 * V8 reports which promise an `await` waits for, but not which async function contains it. The order of events reveals
 * that: a function's promise is created when it starts, and the next subscription is the `await` that suspends it.
 */
export class PromiseGraph {
  /** Async functions that started in the current microtask and are not suspended yet, innermost last. */
  #starting: PromiseNode[] = [];
  #running: PromiseNode | undefined;

  /** A microtask begins that resumes or resolves `node`. */
  enter(node: PromiseNode | undefined): void {
    this.#starting = [];
    this.#running = node;
  }

  started(node: PromiseNode): void {
    this.#starting.push(node);
  }

  subscribed(node: PromiseNode, to: readonly PromiseNode[]): void {
    for (const source of to) {
      // The source is awaited itself, so it came from `then` or a combinator and suspended nothing.
      if (source.suspendedCaller && source.caller !== undefined && !this.#starting.includes(source.caller))
        this.#starting.push(source.caller);
      source.suspendedCaller = false;
      source.subscribers.push(node);
    }
    node.hasParent = true;
    // The only microtask that runs for a promise without a parent adopts the promise that it was resolved with.
    if (this.#running?.hasParent === false) this.#running.returned = node;
    const suspended = this.#innermost();
    node.suspendedCaller = suspended !== undefined;
    node.caller = suspended ?? this.#resumed();
  }

  #innermost(): PromiseNode | undefined {
    for (;;) {
      const node = this.#starting.pop();
      if (node === undefined || (!node.isSettled && node.subscribers.length === 0)) return node;
    }
  }

  #resumed(): PromiseNode | undefined {
    const running = this.#running;
    return running?.hasParent === true && running.subscribers.length === 0 ? running.caller : running;
  }
}

/** Whether every path from `start` ends in a decided race. When in doubt, the promise counts as still needed. */
export function hasLostRace(start: PromiseNode): boolean {
  const reached = new Set([start]);
  let hasLost = false;
  for (const node of reached) {
    if (node.isRace && node.isSettled) hasLost = true;
    else if (node.subscribers.length > 0) for (const subscriber of node.subscribers) reached.add(subscriber);
    else if (node.caller !== undefined && waitsFor(node.caller, node)) reached.add(node.caller);
    else return false;
  }
  return hasLost;
}

function waitsFor(caller: PromiseNode, node: PromiseNode): boolean {
  if (caller.isSettled) return false;
  if (caller.returned !== undefined) return caller.returned === node;
  // A promise that is resolved by hand has no function body.
  return !/new Promise|withResolvers/.test(String(caller.origin.stack));
}
