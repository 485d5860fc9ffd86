// Records which promises wait for which, in order to tell whether a promise feeds only races that are already decided.

export class PromiseNode {
  /** The promises created by `then`, `await` or a combinator on this one. */
  readonly subscribers: PromiseNode[] = [];
  /** The promise of the async function or callback that created this subscription. */
  caller: PromiseNode | undefined;
  /** Whether `caller` was taken from the functions that were still starting. */
  suspendedCaller = false;
  /** The promise whose `new Promise` executor may have created this subscription. */
  enclosingPromise: PromiseNode | undefined;
  /** Where the promise was created. V8 formats the stack only if it is read. */
  readonly origin: { stack?: string } = {};
  /** The context of the code that created the promise. Its callback runs with the same one. */
  context: unknown;
  hasParent = false;
  isRace = false;
  isSettled = false;
  /** Once the function behind this promise has returned another promise: the subscription to that promise. */
  returnedPromise: PromiseNode | undefined;
}

/**
 * V8 reports which promise an `await` waits for, but not which async function contains it. The order of events reveals
 * that: a function's promise is created when it starts, and the next subscription is the `await` that suspends it.
 */
export class PromiseGraph {
  /** Async functions that started in the current microtask and are not suspended yet, innermost last. */
  #unsuspendedCalls: PromiseNode[] = [];
  /** All promises without a parent that were created in the current microtask. */
  #createdInMicrotask: PromiseNode[] = [];
  #runningNode: PromiseNode | undefined;

  /** A microtask begins that resumes or resolves `node`. */
  enter(node: PromiseNode | undefined): void {
    this.#unsuspendedCalls = [];
    this.#createdInMicrotask = [];
    this.#runningNode = node;
  }

  onStarted(node: PromiseNode): void {
    this.#unsuspendedCalls.push(node);
    this.#createdInMicrotask.push(node);
  }

  onSubscribed(node: PromiseNode, to: readonly PromiseNode[]): void {
    for (const source of to) {
      // The source is awaited itself, so it came from `then` or a combinator and suspended nothing.
      if (source.suspendedCaller && source.caller !== undefined && !this.#unsuspendedCalls.includes(source.caller))
        this.#unsuspendedCalls.push(source.caller);
      source.suspendedCaller = false;
      source.subscribers.push(node);
    }
    node.hasParent = true;
    // The only microtask that runs for a promise without a parent adopts the promise that it was resolved with.
    if (this.#runningNode?.hasParent === false) this.#runningNode.returnedPromise = node;
    node.enclosingPromise = innermostOpenNode(this.#createdInMicrotask);
    const suspended = innermostOpenNode(this.#unsuspendedCalls);
    this.#unsuspendedCalls.pop();
    node.suspendedCaller = suspended !== undefined;
    node.caller = suspended ?? this.#resumedNode();
  }

  #resumedNode(): PromiseNode | undefined {
    const running = this.#runningNode;
    return running?.hasParent === true && running.subscribers.length === 0 ? running.caller : running;
  }
}

/** Discards promises whose creation is over, and returns the last remaining one. */
function innermostOpenNode(nodes: PromiseNode[]): PromiseNode | undefined {
  nodes.length = nodes.findLastIndex((node) => !node.isSettled && node.subscribers.length === 0) + 1;
  return nodes.at(-1);
}

/** Whether every path from `start` ends in a decided race. When in doubt, the promise counts as still needed. */
export function hasLostRace(start: PromiseNode): boolean {
  const reached = new Set([start]);
  let hasLost = false;
  for (const node of reached) {
    if (node.isSettled && (node.isRace || isInConstructor(node))) hasLost = true;
    else if (node.subscribers.length > 0) for (const subscriber of node.subscribers) reached.add(subscriber);
    else if (node.enclosingPromise !== undefined && [node, node.enclosingPromise].every(isInConstructor))
      reached.add(node.enclosingPromise);
    else if (node.caller !== undefined && waitsFor(node.caller, node)) reached.add(node.caller);
    else return false;
  }
  return hasLost;
}

function waitsFor(caller: PromiseNode, node: PromiseNode): boolean {
  if (caller.isSettled) return false;
  if (caller.returnedPromise !== undefined) return caller.returnedPromise === node;
  // A promise that is resolved by hand has no function body.
  return !isInConstructor(caller);
}

/** True for a promise that is resolved by hand, and for the subscriptions in its executor, which race to resolve it. */
function isInConstructor({ origin }: PromiseNode): boolean {
  return /new Promise|withResolvers/.test(String(origin.stack));
}
