// The readings of this process's memory.
import { expect, it, onTestFinished, vi } from 'vitest';

it('reads the heap limit on Node 21 to 22.2, which lack process.getBuiltinModule', async () => {
  vi.resetModules();
  const { readHeapUse } = await import('../../../src/system/process-usage.js');
  const missing = vi.spyOn(process, 'getBuiltinModule').mockImplementation(() => {
    throw new TypeError('process.getBuiltinModule is not a function');
  });
  onTestFinished(() => missing.mockRestore());

  const { usedBytes, limitBytes } = readHeapUse();

  expect(limitBytes).toBeGreaterThan(usedBytes);
});
