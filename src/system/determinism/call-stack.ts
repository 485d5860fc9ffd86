// Reads V8's structured stack frames. Applications, source map tools and error reporters change the text of a stack
// trace, so no decision may depend on it.

/** The function above which the stack of the application begins. */
export type StackBoundary = (...args: never[]) => unknown;

export interface CapturedStack {
  readonly stack?: unknown;
}

/** Captures the callers of `callee`. V8 builds the frames only when they are read. */
export function captureStack(depth: number, callee: StackBoundary | undefined): CapturedStack {
  const captured = {};
  const limit = Error.stackTraceLimit;
  Reflect.set(Error, 'stackTraceLimit', depth);
  Error.captureStackTrace(captured, callee);
  Reflect.set(Error, 'stackTraceLimit', limit);
  return captured;
}

/** Returns no frames if the process does not let `Error.prepareStackTrace` be replaced. */
export function framesOf(captured: CapturedStack): readonly NodeJS.CallSite[] {
  const own = Object.getOwnPropertyDescriptor(Error, 'prepareStackTrace');
  const replacement = { value: (_: unknown, frames: unknown): unknown => frames };
  // Defining the property bypasses a setter that would wrap the function.
  if (!Reflect.defineProperty(Error, 'prepareStackTrace', own ? replacement : { ...replacement, configurable: true })) {
    return [];
  }
  try {
    const { stack } = captured;
    return Array.isArray(stack) ? (stack as NodeJS.CallSite[]) : [];
  } finally {
    if (own === undefined) Reflect.deleteProperty(Error, 'prepareStackTrace');
    else Object.defineProperty(Error, 'prepareStackTrace', own);
  }
}
