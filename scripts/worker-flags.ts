// The V8 flags of the test workers. V8's defaults assume a spare processor and a small amount of hot code. The tests keep
// every processor busy, and move on to other code every second. Node rejects a flag that its V8 does not know.

export const BUSY_WORKER_FLAGS: readonly string[] = [
  // Optimize later and inline less. By default, V8's helper threads use a fifth of the processor time.
  '--invocation-count-for-turbofan=30000',
  '--max-inlined-bytecode-size-cumulative=200',
  // A later test file needs the same functions and object shapes again.
  '--no-flush-bytecode',
  '--retain-maps-for-n-gc=1000',
  // Collect less often, and without helper threads.
  '--min-semi-space-size=64',
  '--initial-old-space-size=512',
  '--single-threaded-gc',
];
