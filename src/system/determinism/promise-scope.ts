// Follows the promises that one piece of code creates. V8's promise hooks and the wrappers around the combinators are
// installed only until the microtask queue is empty, and leave all other promises alone.
//
// A signal wait that has lost a race must not consume a signal, and an operation must know its cancellation scope
// across `await`. Each workflow execution therefore has a scope. The journal records which wait received a signal, so a
// replay does not decide again. `Workflows.start` tries the mechanism and warns if it fails
// (`promise-tracking-check.ts`). A process without workflows installs no hooks.
import { types } from 'node:util';
// Not a named import: an application without workflows must load where `promiseHooks` does not exist.
import v8 from 'node:v8';
import type { GuardedRun, PromiseScope } from '../../ports/workflow/nondeterminism-detector.js';
import { afterMicrotasks } from '../after-microtasks.js';
import { observeLibraryPromise } from './library-promises.js';
import { PromiseGraph, PromiseNode, hasLostRace } from './promise-graph.js';
import { COMBINATORS, captureOrigin, type PromiseOrigin } from './promise-origin.js';
import { WorkflowDate } from './workflow-clock.js';

/** The global `Promise` may belong to a library. */
const NATIVE_PROMISE_PROTOTYPE = Reflect.getPrototypeOf((async () => undefined)()) as Promise<unknown>;
const NO_REASONS: readonly unknown[] = [];
const HOOKS = { init: onPromiseInit, before: onBeforeCallback, after: onAfterCallback, settled: onPromiseSettled };

class TrackedNode extends PromiseNode {
  readonly scope: SystemPromiseScope;

  constructor(scope: SystemPromiseScope) {
    super();
    this.scope = scope;
  }
}

/** A subclass adds its private fields to the object that it passes here. */
// oxlint-disable-next-line typescript/no-extraneous-class -- only a base constructor can replace `this`
class ExistingObject {
  constructor(target: object) {
    return target;
  }
}

/** Keeps a node in a private field of its promise. A WeakMap with an entry per promise slows garbage collection. */
class TrackedPromise extends ExistingObject {
  readonly #node: TrackedNode;

  constructor(promise: Promise<unknown>, node: TrackedNode) {
    super(promise);
    this.#node = node;
  }

  static nodeOf(value: unknown): TrackedNode | undefined {
    return typeof value === 'object' && value !== null && #node in value ? value.#node : undefined;
  }
}

/** The scope whose code is running. */
let currentScope: SystemPromiseScope | undefined;
let arePromiseHooksInstalled = false;
let isAsyncFunctionStarting = false;
/** Whether an abort listener is running, or the callback of a promise that it has created in this turn. */
let isInAbortListener = false;
const workflowDate = new WorkflowDate(currentGuardedRun);

export class SystemPromiseScope implements PromiseScope {
  readonly graph = new PromiseGraph();
  /** The promises of this turn's abort listeners. A listener that goes on in a later turn has waited for `flow`. */
  abortListenerNodes: Set<PromiseNode> | undefined;
  context: unknown;
  guardedRun: GuardedRun | undefined;
  onRejection: ((reason: unknown) => void) | undefined;
  onPromise: (() => void) | undefined;
  readonly #rejectionsByNode = new Map<PromiseNode, { readonly reason: unknown; readonly subscribers: number }>();
  readonly guessOrigin: (() => PromiseOrigin) | undefined;

  /** @param guessOrigin replaces the slow capture of stacks. Once it has been called, the scope's answers may be wrong. */
  constructor(guessOrigin?: () => PromiseOrigin) {
    this.guessOrigin = guessOrigin;
  }

  run(code: () => void): void {
    installPromiseHooks();
    this.graph.enterMicrotask(undefined);
    this.context = undefined;
    this.abortListenerNodes = undefined;
    try {
      runInScope(this, () => {
        workflowDate.update();
        code();
      });
    } finally {
      workflowDate.update();
    }
  }

  withContext<T>(context: unknown, code: () => T): T {
    const outer = this.context;
    this.context = context;
    try {
      return code();
    } finally {
      this.context = outer;
    }
  }

  leaf<T>(create: () => T, promiseOf: (created: T) => Promise<unknown>): T {
    const created = runInScope(undefined, create);
    const promise = promiseOf(created);
    if (types.isPromise(promise)) this.#attachNode(promise).isLeaf = true;
    else this.#trackLibraryPromise(promise);
    return created;
  }

  race<T>(entries: readonly unknown[], create: () => Promise<T>): Promise<T> {
    const promise = runInScope(undefined, create);
    const node = types.isPromise(promise) ? this.track(promise) : this.#trackLibraryPromise(promise);
    node.isLinkedCombinator = true;
    this.graph.onChainedPromiseCreated(node, trackedNodesOf(entries));
    return promise;
  }

  onAwait(promise: Promise<unknown>, listener: () => void): void {
    for (const node of trackedNodesOf([promise])) node.onAwait = listener;
  }

  wasAwaited(promise: Promise<unknown>): boolean {
    return trackedNodesOf([promise]).every(({ dependentPromises }) => dependentPromises.length > 0);
  }

  hasLostRace(promise: Promise<unknown>): boolean {
    return trackedNodesOf([promise]).some(hasLostRace);
  }

  unhandled(includesRaceLosers = false): readonly unknown[] {
    if (this.#rejectionsByNode.size === 0) return NO_REASONS;
    return [...this.#rejectionsByNode]
      .filter(([node, { subscribers }]) => node.dependentPromises.length === (includesRaceLosers ? subscribers : 0))
      .map(([, { reason }]) => reason);
  }

  isTracking(promise: Promise<unknown>): boolean {
    return TrackedPromise.nodeOf(promise)?.scope === this;
  }

  track(promise: Promise<unknown>): TrackedNode {
    const node = this.#attachNode(promise);
    node.inheritedAsyncContext = this.context;
    this.watchRejection(promise, node);
    this.onPromise?.();
    return node;
  }

  /** Handles the promise's rejection, which Node would otherwise report to the whole process. */
  watchRejection(promise: Promise<unknown>, node: TrackedNode): void {
    const outer = currentScope;
    currentScope = undefined;
    try {
      void NATIVE_PROMISE_PROTOTYPE.then.call(promise, undefined, (reason: unknown) => this.#onRejected(node, reason));
    } catch {
      // The constructor of a Promise subclass can throw, and an error in a hook would end the process.
    }
    currentScope = outer;
  }

  #trackLibraryPromise(promise: Promise<unknown>): TrackedNode {
    const node = this.#attachNode(promise);
    const onThen = (subscribe: () => Promise<unknown>): Promise<unknown> => {
      if (currentScope !== this) return subscribe();
      const chained = runInScope(undefined, subscribe);
      this.graph.onChainedPromiseCreated(this.#trackLibraryPromise(chained), [node]);
      return chained;
    };
    runInScope(undefined, () => observeLibraryPromise(promise, { onSettled: () => (node.isSettled = true), onThen }));
    return node;
  }

  #onRejected(node: TrackedNode, reason: unknown): void {
    if (!node.isLeaf) this.onRejection?.(reason);
    const { dependentPromises } = node;
    if (dependentPromises.every(({ isSettled }) => isSettled)) {
      this.#rejectionsByNode.set(node, { reason, subscribers: dependentPromises.length });
    }
  }

  #attachNode(promise: Promise<unknown>): TrackedNode {
    const node = new TrackedNode(this);
    if (isInAbortListener) (this.abortListenerNodes ??= new Set()).add(node);
    // The combinator of a promise library may return a promise that already has a node.
    // oxlint-disable-next-line typescript/no-meaningless-void-operator -- the constructor adds its fields to the promise
    if (TrackedPromise.nodeOf(promise) === undefined) void new TrackedPromise(promise, node);
    return node;
  }
}

/**
 * Calls `code`. If it is an async function, the next promise is its own, so no stack is captured to find that out. A
 * capture costs about as much as replaying a step.
 */
export function callWithKnownOrigin<Args extends unknown[], Result>(
  code: (...args: Args) => Result,
  receiver: unknown,
  ...args: Args
): Result {
  isAsyncFunctionStarting = types.isAsyncFunction(code);
  try {
    return code.apply(receiver, args);
  } finally {
    isAsyncFunctionStarting = false;
  }
}

/**
 * Code is workflow code if its promise belongs to an execution whose turn is running. An async context would also follow
 * every loop and timer that workflow code starts in a library.
 */
export function currentGuardedRun(): GuardedRun | undefined {
  const run = currentScope?.guardedRun;
  return run?.isRunning === true && !isInAbortListener ? run : undefined;
}

/** Exempts the listeners that `abort` calls from the guard, also after an `await`, when no stack shows their origin. */
export function runAbortListeners<T>(abort: () => T): T {
  const outer = isInAbortListener;
  isInAbortListener = true;
  try {
    return abort();
  } finally {
    isInAbortListener = outer;
  }
}

export function runOutsidePromiseScopes(code: () => void): void {
  runInScope(undefined, code);
}

function runInScope<T>(scope: SystemPromiseScope | undefined, code: () => T): T {
  const outer = currentScope;
  currentScope = scope;
  try {
    return code();
  } finally {
    currentScope = outer;
  }
}

function trackedNodesOf(values: readonly unknown[]): PromiseNode[] {
  return values.map((value) => TrackedPromise.nodeOf(value)).filter((node) => node !== undefined);
}

function installPromiseHooks(): void {
  if (arePromiseHooksInstalled) return;
  const stop = v8.promiseHooks.createHook(HOOKS) as () => void;
  arePromiseHooksInstalled = true;
  const originals = COMBINATORS.map(wrapCombinator);
  afterMicrotasks(() => {
    arePromiseHooksInstalled = false;
    stop();
    originals.forEach(restoreCombinator);
  });
}

function onPromiseInit(promise: Promise<unknown>, parent: Promise<unknown> | undefined): void {
  if (currentScope === undefined) return;
  const { graph, guessOrigin } = currentScope;
  const node = currentScope.track(promise);
  const isChained = parent !== undefined;
  node.parentPromise = TrackedPromise.nodeOf(parent);
  if (isChained ? graph.mayEncloseSubscriptionTo(node.parentPromise) : !isAsyncFunctionStarting) {
    node.createdBy = guessOrigin ?? captureOrigin(isChained, onPromiseInit);
  }
  isAsyncFunctionStarting = false;
  if (isChained) graph.onChainedPromiseCreated(node, node.parentPromise ? [node.parentPromise] : []);
  else graph.onRootPromiseCreated(node);
}

function onBeforeCallback(promise: Promise<unknown>): void {
  const node = TrackedPromise.nodeOf(promise);
  currentScope = node?.scope;
  isInAbortListener = node?.scope.abortListenerNodes?.has(node) === true;
  workflowDate.update();
  if (node === undefined) return;
  node.scope.context = node.inheritedAsyncContext;
  node.scope.graph.enterMicrotask(node);
}

function onAfterCallback(): void {
  currentScope = undefined;
  isInAbortListener = false;
  workflowDate.update();
}

function onPromiseSettled(promise: Promise<unknown>): void {
  const node = TrackedPromise.nodeOf(promise);
  if (node === undefined) return;
  node.scope.graph.onSettled(node);
  // Nearly every operation is awaited by now, and needs no further promise.
  if (node.isLeaf && node.dependentPromises.length === 0) node.scope.watchRejection(promise, node);
}

type Combinator = (this: unknown, values: Iterable<unknown>) => Promise<unknown>;

/** By original. Putting the same function in place each time keeps V8's caches valid. */
const combinatorWrappers = new WeakMap<Combinator, Combinator>();

/** Links a combinator to its entries without a stack capture for each. @returns the original */
function wrapCombinator(name: (typeof COMBINATORS)[number]): Combinator {
  const original: Combinator = Promise[name];
  Reflect.set(Promise, name, combinatorWrappers.get(original) ?? createCombinatorWrapper(original));
  return original;
}

function restoreCombinator(original: Combinator, index: number): void {
  const name = COMBINATORS[index];
  if (name !== undefined && Promise[name] === combinatorWrappers.get(original)) Reflect.set(Promise, name, original);
}

function createCombinatorWrapper(original: Combinator): Combinator {
  function wrapper(this: unknown, values: Iterable<unknown>): Promise<unknown> {
    if (currentScope === undefined || !(Symbol.iterator in Object(values))) return original.call(this, values);
    const entries = [...values];
    return currentScope.race(entries, () => original.call(this, entries));
  }
  combinatorWrappers.set(original, wrapper);
  return wrapper;
}
