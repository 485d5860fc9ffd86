// Records which promises wait for which, in order to tell whether a promise feeds only races that are already decided.
//
// A wait has lost if every path from it ends in a decided race or a rejected `all`. When in doubt, it counts as needed,
// as in a race that calls `resolve` from outside its executor.
import type { CapturedStack } from './call-stack.js';
import { readOrigin, type PromiseOrigin } from './promise-origin.js';

export class PromiseNode {
  /** The promises created by `then`, `await` or a combinator on this one. */
  readonly dependentPromises: PromiseNode[] = [];
  /** The promise of the async function or callback that created this subscription. */
  callerPromise: PromiseNode | undefined;
  /** Whether `callerPromise` was taken from the functions that were still starting. */
  hasSuspendedCaller = false;
  /** The promise whose executor or combinator may have created this subscription. */
  enclosingPromise: PromiseNode | undefined;
  /** Whether this is the `enclosingPromise` of a subscription. */
  enclosesSubscription = false;
  /** The context of the code that created the promise. Its callback runs with the same one. */
  inheritedAsyncContext: unknown;
  isChainedPromise = false;
  /** The parent that V8 reported. */
  parentPromise: PromiseNode | undefined;
  /** The result of a combinator whose entries are linked to it directly. */
  isLinkedCombinator = false;
  /** The promise of a `flow` operation. */
  isLeaf = false;
  isSettled = false;
  onAwait: (() => void) | undefined;
  /** Once the function behind this promise has returned another promise: the subscription to that promise. */
  adoptedPromise: PromiseNode | undefined;
  /** Reading a stack is slow, so it stays unread until a decision needs it. */
  createdBy: CapturedStack | PromiseOrigin | (() => PromiseOrigin) = 'other';

  get origin(): PromiseOrigin {
    const { createdBy } = this;
    if (typeof createdBy === 'string') return createdBy;
    return (this.createdBy = typeof createdBy === 'function' ? createdBy() : readOrigin(createdBy));
  }

  /** The promise that this subscription settles, if an executor or a combinator created both. */
  get owner(): PromiseNode | undefined {
    const enclosing = this.enclosingPromise;
    return enclosing !== undefined && enclosing.origin !== 'other' && enclosing.origin === this.origin
      ? enclosing
      : undefined;
  }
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
    if (this.#asyncCallsBeforeFirstAwait.length > 0) this.#asyncCallsBeforeFirstAwait = [];
    if (this.#nodesCreatedInMicrotask.length > 0) this.#nodesCreatedInMicrotask = [];
    this.#runningNode = node;
    // The wrapper of a thenable, which is about to adopt it.
    const caller = node && detachAwaitWrapper(node);
    if (caller !== undefined) for (const awaiting of node?.dependentPromises ?? []) awaiting.callerPromise = caller;
  }

  onSettled(node: PromiseNode): void {
    node.isSettled = true;
    // The wrapper of a plain value. It has suspended nothing, and the next subscription suspends `caller`.
    const caller = detachAwaitWrapper(node);
    if (caller === undefined) return;
    if (node.hasSuspendedCaller && node.callerPromise !== undefined) {
      this.#asyncCallsBeforeFirstAwait.push(node.callerPromise);
    }
    node.hasSuspendedCaller = false;
    this.#asyncCallsBeforeFirstAwait.push(caller);
  }

  onRootPromiseCreated(node: PromiseNode): void {
    this.#asyncCallsBeforeFirstAwait.push(node);
    this.#nodesCreatedInMicrotask.push(node);
  }

  /** Whether an executor or a combinator may be creating the next subscription. */
  mayEncloseSubscriptionTo(source: PromiseNode | undefined): boolean {
    const enclosing = trimToLastPendingNode(this.#nodesCreatedInMicrotask, source);
    return enclosing !== undefined && enclosing.createdBy !== 'other';
  }

  onChainedPromiseCreated(node: PromiseNode, to: readonly PromiseNode[]): void {
    for (const source of to) {
      // The source is awaited itself, so it came from `then` or a combinator and suspended nothing.
      if (
        source.hasSuspendedCaller &&
        source.callerPromise !== undefined &&
        !this.#asyncCallsBeforeFirstAwait.includes(source.callerPromise)
      ) {
        this.#asyncCallsBeforeFirstAwait.push(source.callerPromise);
      }
      source.hasSuspendedCaller = false;
      source.dependentPromises.push(node);
      if (!source.isSettled) source.onAwait?.();
    }
    node.isChainedPromise = true;
    // The only microtask that runs for a promise without a parent adopts the promise that it was resolved with.
    if (this.#runningNode?.isChainedPromise === false) this.#runningNode.adoptedPromise = node;
    const enclosing = trimToLastPendingNode(this.#nodesCreatedInMicrotask);
    const suspended = trimToLastPendingNode(this.#asyncCallsBeforeFirstAwait);
    node.enclosingPromise = enclosing;
    if (enclosing !== undefined) {
      // A further subscription of an executor or a combinator does not suspend the async function around it.
      if (enclosing.enclosesSubscription && suspended !== enclosing && node.owner !== undefined) return;
      enclosing.enclosesSubscription = true;
    }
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

/**
 * `await` wraps any other value in a promise, and V8 reports the async function's own promise as its parent. Unlike a
 * subscription, the wrapper proceeds while that parent is pending.
 * @returns the promise of the async function, if `node` is such a wrapper
 */
function detachAwaitWrapper(node: PromiseNode): PromiseNode | undefined {
  const parent = node.parentPromise;
  if (
    parent === undefined ||
    parent.isSettled ||
    parent.isChainedPromise ||
    parent.isLeaf ||
    parent.origin !== 'other'
  ) {
    return undefined;
  }
  parent.dependentPromises.splice(parent.dependentPromises.lastIndexOf(node), 1);
  node.parentPromise = undefined;
  node.isChainedPromise = false;
  return parent;
}

/**
 * Discards promises whose creation is over, and returns the last remaining one.
 * @param subscribed a promise that is about to get a subscription
 */
function trimToLastPendingNode(nodes: PromiseNode[], subscribed?: PromiseNode): PromiseNode | undefined {
  for (let last = nodes.at(-1); last !== undefined; last = nodes.at(-1)) {
    if (last !== subscribed && !last.isSettled && last.dependentPromises.length === 0) return last;
    nodes.pop();
  }
  return undefined;
}

/**
 * Whether every path from `start` ends in a decided race. A `Promise.all` that has rejected counts as one. When in
 * doubt, the promise counts as still needed.
 */
export function hasLostRace(start: PromiseNode): boolean {
  const reached = new Set([start]);
  let hasLost = false;
  for (const node of reached) {
    if (node.isSettled && (node.isLinkedCombinator || node.origin !== 'other')) hasLost = true;
    else if (node.dependentPromises.length > 0) {
      for (const subscriber of node.dependentPromises) reached.add(subscriber);
    } else {
      const next = node.owner ?? awaitingCallerOf(node);
      if (next === undefined) return false;
      reached.add(next);
    }
  }
  return hasLost;
}

function awaitingCallerOf(node: PromiseNode): PromiseNode | undefined {
  const caller = node.callerPromise;
  if (caller === undefined || caller.isSettled) return undefined;
  // Only an async function or a callback has a body that can wait.
  const isAwaiting = caller.adoptedPromise === undefined ? caller.origin === 'other' : caller.adoptedPromise === node;
  return isAwaiting ? caller : undefined;
}
