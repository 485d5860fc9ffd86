// Finds functions whose optimized code V8 keeps discarding. Compiling one again and again can take a quarter of a
// worker's CPU time, on another thread, where a profile does not show it.

/** Anonymous functions have no name, and several functions can share one, so the address tells them apart. */
const DEOPTIMIZED_FUNCTION = /deoptimizing \S+ <JSFunction (?<name>.*?) ?\(sfi = (?<address>\w+)\)>/g;

/** The flags that make Node append its deoptimizations to a file. */
export function deoptimizationFlags(traceFile: string): readonly string[] {
  return ['--trace-deopt', '--redirect-code-traces', `--redirect-code-traces-to=${traceFile}`];
}

/** Describes each function that was deoptimized more than `limit` times. */
export function findRepeatedDeoptimizations(trace: string, limit: number): readonly string[] {
  const functions = new Map<string, { readonly name: string; readonly count: number }>();
  for (const { groups = {} } of trace.matchAll(DEOPTIMIZED_FUNCTION)) {
    const { name = '', address = '' } = groups;
    functions.set(address, { name, count: (functions.get(address)?.count ?? 0) + 1 });
  }
  return [...functions.values()]
    .filter(({ count }) => count > limit)
    .map(({ name, count }) => `${name === '' ? 'an anonymous function' : name} was deoptimized ${count} times`);
}
