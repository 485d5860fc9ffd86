// The V8 flags of the test workers. V8's defaults assume a spare processor and a small amount of hot code. The tests keep
// every processor busy, and move on to other code every second.
import process from 'node:process';

/** Node rejects a flag that its V8 does not know, so these apply only to the version that they were measured on. */
const NODE_20_FLAGS = [
  // Optimize later and inline less. By default the compiler's threads use a fifth of the processor time.
  '--interrupt-budget=250000',
  '--max-inlined-bytecode-size-cumulative=200',
  // A later test file needs the same functions and object shapes again.
  '--no-flush-bytecode',
  '--retain-maps-for-n-gc=1000',
  // Collect the old generation less often, and without helper threads.
  '--initial-old-space-size=512',
  '--single-threaded-gc',
];

export const BUSY_WORKER_FLAGS: readonly string[] = process.versions.node.startsWith('20.') ? NODE_20_FLAGS : [];
