// Reports from a child process that its parent may kill at any moment.
import { writeSync } from 'node:fs';

const STANDARD_OUTPUT = 1;
const FULL_PIPE_WAIT_MS = 1;
const neverSignalled = new Int32Array(new SharedArrayBuffer(4));

/**
 * Writes a line to standard output, and blocks until the line has left this process. Importing `node:process` makes the
 * pipe non-blocking, so a plain `writeSync` throws EAGAIN once the parent is a few hundred lines behind.
 */
export function tellParent(line: string): void {
  let rest = Buffer.from(`${line}\n`);
  while (rest.length > 0) {
    try {
      rest = rest.subarray(writeSync(STANDARD_OUTPUT, rest));
    } catch (error) {
      if ((error as NodeJS.ErrnoException).code !== 'EAGAIN') throw error;
      Atomics.wait(neverSignalled, 0, 0, FULL_PIPE_WAIT_MS);
    }
  }
}
