// The warning for a BigInt.prototype.toJSON that a codec ignores.
import { expect, it, onTestFinished, vi } from 'vitest';
import { losslessJsonCodec } from '../../../../src/schemas.js';
import * as warnings from '../../../../src/system/process-warning.js';

it('a codec warns only when it writes a bigint without its toJSON', () => {
  // The process emits the warning once, and another test may have caused it already.
  const warn = vi.spyOn(warnings, 'emitWarningOnce').mockReturnValue();
  onTestFinished(() => {
    warn.mockRestore();
    Reflect.deleteProperty(BigInt.prototype, 'toJSON');
  });
  losslessJsonCodec.encode({ id: 1n });
  Reflect.set(BigInt.prototype, 'toJSON', () => 'text');
  losslessJsonCodec.encode({ id: 1 });
  expect(warn).not.toHaveBeenCalled();

  losslessJsonCodec.encode({ id: 1n });

  expect(warn.mock.calls).toEqual([['PULSEWORK_BIGINT_TO_JSON_IGNORED', expect.stringContaining('toJSON')]]);
});
