// Records which promises wait for which, in order to tell whether a promise feeds only races that are already decided.

export class PromiseNode {
  /** The promises created by `then`, `await` or a combinator on this one. */
  readonly dependentPromises: PromiseNode[] = [];
  /** The promise of the async function or callback that created this subscription. */
  callerPromise: PromiseNode | undefined;
  /** Whether `caller` was taken from the functions that were still starting. */
  hasSuspendedCaller = false;
  /** The promise whose `new Promise` executor may have created this subscription. */
  enclosingExecutorPromise: PromiseNode | undefined;
  /** Where the promise was created. V8 formats the stack only if it is read. */
  readonly creationStack: { stack?: string } = {};
  /** The context of the code that created the promise. Its callback runs with the same one. */
  inheritedAsyncContext: unknown;
  isChainedPromise = false;
  isRace = false;
  isSettled = false;
  /** Once the function behind this promise has returned another promise: the subscription to that promise. */
  adoptedPromise: PromiseNode | undefined;
}

/**
 * V8 reports which promise an `await` waits for, but not which async function contains it. The order of events reveals
 * that: a function's promise is created when it starts, and the next subscription is the `await` that suspends it.
 */
export class PromiseGraph {
  /** Async functions that started in the current microtask and are not suspended yet, innermost last. */
  #asyncCallsBeforeFirstAwait: PromiseNode[] = [];
  /** All promises without a parent that were created in the current microtask. */
  #nodesCreatedInMicrotask: PromiseNode[] = [];
  #runningNode: PromiseNode | undefined;

  /** A microtask begins that resumes or resolves `node`. */
  enterMicrotask(node: PromiseNode | undefined): void {
    this.#asyncCallsBeforeFirstAwait = [];
    this.#nodesCreatedInMicrotask = [];
    this.#runningNode = node;
  }

  onRootPromiseCreated(node: PromiseNode): void {
    this.#asyncCallsBeforeFirstAwait.push(node);
    this.#nodesCreatedInMicrotask.push(node);
  }

  onChainedPromiseCreated(node: PromiseNode, to: readonly PromiseNode[]): void {
    for (const source of to) {
      // The source is awaited itself, so it came from `then` or a combinator and suspended nothing.
      if (
        source.hasSuspendedCaller &&
        source.callerPromise !== undefined &&
        !this.#asyncCallsBeforeFirstAwait.includes(source.callerPromise)
      )
        this.#asyncCallsBeforeFirstAwait.push(source.callerPromise);
      source.hasSuspendedCaller = false;
      source.dependentPromises.push(node);
    }
    node.isChainedPromise = true;
    // The only microtask that runs for a promise without a parent adopts the promise that it was resolved with.
    if (this.#runningNode?.isChainedPromise === false) this.#runningNode.adoptedPromise = node;
    node.enclosingExecutorPromise = trimToLastPendingNode(this.#nodesCreatedInMicrotask);
    const suspended = trimToLastPendingNode(this.#asyncCallsBeforeFirstAwait);
    this.#asyncCallsBeforeFirstAwait.pop();
    node.hasSuspendedCaller = suspended !== undefined;
    node.callerPromise = suspended ?? this.#findResumedCaller();
  }

  #findResumedCaller(): PromiseNode | undefined {
    const running = this.#runningNode;
    return running?.isChainedPromise === true && running.dependentPromises.length === 0
      ? running.callerPromise
      : running;
  }
}

/** Discards promises whose creation is over, and returns the last remaining one. */
function trimToLastPendingNode(nodes: PromiseNode[]): PromiseNode | undefined {
  nodes.length = nodes.findLastIndex((node) => !node.isSettled && node.dependentPromises.length === 0) + 1;
  return nodes.at(-1);
}

/** Whether every path from `start` ends in a decided race. When in doubt, the promise counts as still needed. */
export function hasLostRace(start: PromiseNode): boolean {
  const reached = new Set([start]);
  let hasLost = false;
  for (const node of reached) {
    if (node.isSettled && (node.isRace || wasCreatedInPromiseConstructor(node))) hasLost = true;
    else if (node.dependentPromises.length > 0)
      for (const subscriber of node.dependentPromises) reached.add(subscriber);
    else if (
      node.enclosingExecutorPromise !== undefined &&
      [node, node.enclosingExecutorPromise].every(wasCreatedInPromiseConstructor)
    )
      reached.add(node.enclosingExecutorPromise);
    else if (node.callerPromise !== undefined && isCallerAwaiting(node.callerPromise, node))
      reached.add(node.callerPromise);
    else return false;
  }
  return hasLost;
}

function isCallerAwaiting(caller: PromiseNode, node: PromiseNode): boolean {
  if (caller.isSettled) return false;
  if (caller.adoptedPromise !== undefined) return caller.adoptedPromise === node;
  // A promise that is resolved by hand has no function body.
  return !wasCreatedInPromiseConstructor(caller);
}

/** True for a promise that is resolved by hand, and for the subscriptions in its executor, which race to resolve it. */
function wasCreatedInPromiseConstructor({ creationStack }: PromiseNode): boolean {
  return /new Promise|withResolvers/.test(String(creationStack.stack));
}
