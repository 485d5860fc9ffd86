import { expect, it, vi } from 'vitest';

vi.useFakeTimers();
const { runBilling } = await import('./billing.ts');

it('retries a message under fake timers', { timeout: 300_000 }, async () => {
  expect(await runBilling()).toBe('retry success');
});
