import { expect, test, vi } from 'vitest';
import { LimitedLogger } from '../../../src/reporting/limited-logger.js';
import { maskVariableText } from '../../../src/reporting/outage-logger.js';
import { FakeClock } from '../../../src/testing/faults/fake-clock.js';

test('the "suppressed repeated log lines" summary quotes the first of the similar lines verbatim, without masking names', () => {
  const logger = { debug: vi.fn(), info: vi.fn(), warn: vi.fn(), error: vi.fn() };
  const limited = new LimitedLogger({ logger, clock: new FakeClock(), maxRepeats: 1, kindOf: maskVariableText });

  for (const name of ['a', 'b', 'c']) limited.warn(`topic "${name}" is unloaded`);
  limited.close();

  const summary = { line: 'warn topic "a" is unloaded', notWritten: 2 };
  expect(logger.warn).toHaveBeenLastCalledWith('suppressed repeated log lines', summary);
});
