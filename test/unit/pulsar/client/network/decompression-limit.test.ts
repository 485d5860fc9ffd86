import { expect, it } from 'vitest';
import { systemEnvironment } from '../../../../../src/system/environment.js';
import { decompressionLimitFor } from '../../../../../src/pulsar/client/network/decompression-limit.js';
import { resolveWireOptions } from '../../../../../src/pulsar/client/network/wire-options.js';

const MIB = 2 ** 20;

it.each([
  { heapMib: 128, limitMib: 5 },
  { heapMib: 384, limitMib: 8 },
  { heapMib: 1_536, limitMib: 32 },
  { heapMib: 8_192, limitMib: 64 },
])('a heap of $heapMib MiB admits payloads that decompress to $limitMib MiB', ({ heapMib, limitMib }) => {
  expect(decompressionLimitFor(heapMib * MIB)).toBe(limitMib * MIB);
});

it("the wire client derives its default from the process's heap", () => {
  expect(resolveWireOptions({ serviceUrl: 'pulsar://127.0.0.1' }).maxDecompressedBytes).toBe(
    decompressionLimitFor(systemEnvironment.heapLimitBytes()),
  );
});
