// Tells from the call stack what created a promise. V8's promise hooks report an async function, `new Promise` and a
// combinator alike.
//
// It reads V8's structured stack frames, never formatted text.
import { captureStack, framesOf, type CapturedStack } from './call-stack.js';

export const COMBINATORS = ['race', 'any', 'all', 'allSettled'] as const;

/**
 * `manual` is a promise that is resolved by hand, or a subscription in its executor. `combinator` is the result of a
 * combinator, or its subscription to an entry. `other` covers async functions, `await` and `then`.
 */
export type PromiseOrigin = 'manual' | 'combinator' | 'other';

/** Enough to see past Node's hook dispatcher to the `Promise` constructor. */
const ROOT_PROMISE_STACK_DEPTH = 2;
/** A subscription also has frames for `then` and for the executor. */
const CHAINED_PROMISE_STACK_DEPTH = 5;

/** @param hook the promise hook that is running */
export function captureOrigin(isChained: boolean, hook: (...args: never[]) => void): CapturedStack {
  return captureStack(isChained ? CHAINED_PROMISE_STACK_DEPTH : ROOT_PROMISE_STACK_DEPTH, hook);
}

export function readOrigin(stack: CapturedStack): PromiseOrigin {
  const builtIns = framesOf(stack)
    .filter((frame) => frame.getLineNumber() === null)
    .map((frame) => frame.getFunctionName());
  if (COMBINATORS.some((name) => builtIns.includes(name))) return 'combinator';
  return builtIns.includes('Promise') || builtIns.includes('withResolvers') ? 'manual' : 'other';
}
