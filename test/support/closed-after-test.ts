// Closes resources when the current test ends, newest first. Each call registers its own cleanup, because test files
// share this module and a module-level hook would apply only to the first file. Do not use it in concurrent tests.
import { onTestFinished } from 'vitest';

/** Returns its argument. */
export function closedAfterTest<T extends { close(): unknown }>(opened: T): T {
  onTestFinished(async () => {
    await opened.close();
  });
  return opened;
}
