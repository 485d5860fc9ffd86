// When a lease allows a step to start.
import { expect, it } from 'vitest';
import { mayStartStep, type LeaseFacts } from '../../../../../src/workflow/worker/leased/lease-allows-step.js';

interface Case extends Partial<Omit<LeaseFacts, 'awakeLeftMs'>> {
  readonly name: string;
  readonly leftMs: number;
  /** For how long the process has stalled since the last renewal. */
  readonly stalledMs?: number;
  readonly mayStart: boolean;
}

const HEALTHY = {
  isLost: false,
  isExpirySuspended: false,
  leaseMs: 30_000,
  isRenewalSlow: false,
  wasRenewalDelayed: false,
};
const SLOW = { isRenewalSlow: true };
const DELAYED = { wasRenewalDelayed: true };
const SUSPENDED = { isExpirySuspended: true };
const LOST = { isLost: true };

function check({ leftMs, stalledMs = 0, mayStart, name: _name, ...facts }: Case): void {
  expect(mayStartStep({ ...HEALTHY, ...facts, leftMs, awakeLeftMs: leftMs + stalledMs })).toBe(mayStart);
}

it.each<Case>([
  { name: 'the whole lease', leftMs: 30_000, mayStart: true },
  { name: '1 ms more than half', leftMs: 15_001, mayStart: true },
  { name: 'exactly half', leftMs: 15_000, mayStart: false },
  { name: '1 ms', leftMs: 1, mayStart: false },
  { name: 'an expired lease', leftMs: -20_000, mayStart: false },
  { name: 'more than half after a stall', leftMs: 15_001, stalledMs: 14_999, mayStart: true },
  { name: 'half after a stall', leftMs: 15_000, stalledMs: 15_000, mayStart: false },
  { name: 'more than half of a short lease', leaseMs: 3_001, leftMs: 1_501, mayStart: true },
  { name: 'less than half of a short lease', leaseMs: 3_001, leftMs: 1_500, mayStart: false },
])('with a quick store, a step needs more than half of the lease: $name', check);

it.each<Case>([
  { name: 'the whole lease', ...SLOW, leftMs: 30_000, mayStart: true },
  { name: '1 ms', ...SLOW, leftMs: 1, mayStart: true },
  { name: 'the moment of expiry', ...SLOW, leftMs: 0, mayStart: false },
  { name: 'an expired lease', ...SLOW, leftMs: -1, mayStart: false },
  { name: '1 ms after a stall', ...SLOW, leftMs: 1, stalledMs: 20_000, mayStart: true },
  { name: 'expiry during a stall', ...SLOW, leftMs: 0, stalledMs: 20_000, mayStart: false },
  { name: '1 ms after a delayed renewal', ...SLOW, ...DELAYED, leftMs: 1, mayStart: true },
  {
    name: '1 ms after a delayed renewal and a stall',
    ...SLOW,
    ...DELAYED,
    leftMs: 1,
    stalledMs: 1_000,
    mayStart: true,
  },
])('during a slow renewal, any time left is enough: $name', check);

it.each<Case>([
  { name: '1 ms', ...DELAYED, leftMs: 1, mayStart: true },
  { name: 'the moment of expiry', ...DELAYED, leftMs: 0, mayStart: false },
  { name: 'an expired lease', ...DELAYED, leftMs: -1, mayStart: false },
  { name: 'timers late by under a thirtieth of the lease', ...DELAYED, leftMs: 1, stalledMs: 999, mayStart: true },
  { name: 'expiry while timers are slightly late', ...DELAYED, leftMs: 0, stalledMs: 999, mayStart: false },
  { name: 'a stall of a thirtieth of the lease', ...DELAYED, leftMs: 1, stalledMs: 1_000, mayStart: false },
  { name: 'half after a stall', ...DELAYED, leftMs: 15_000, stalledMs: 5_000, mayStart: false },
  { name: 'more than half after a stall', ...DELAYED, leftMs: 15_001, stalledMs: 5_000, mayStart: true },
  { name: 'less time left on the awake clock', ...DELAYED, leftMs: 10_000, stalledMs: -1_000, mayStart: true },
  { name: 'late timers under a short lease', ...DELAYED, leaseMs: 3_000, leftMs: 1, stalledMs: 99, mayStart: true },
  { name: 'a stall under a short lease', ...DELAYED, leaseMs: 3_000, leftMs: 1, stalledMs: 100, mayStart: false },
])('after a delayed renewal, any time left is enough unless the process has stalled: $name', check);

it.each<Case>([
  { name: 'half of the lease', ...SUSPENDED, leftMs: 15_000, mayStart: true },
  { name: 'an expired lease', ...SUSPENDED, leftMs: -1, mayStart: true },
  { name: 'expiry during a slow renewal', ...SUSPENDED, ...SLOW, leftMs: -1, mayStart: true },
  { name: 'expiry after a delayed renewal', ...SUSPENDED, ...DELAYED, leftMs: -1, mayStart: true },
  { name: 'expiry during a stall', ...SUSPENDED, ...DELAYED, leftMs: -1, stalledMs: 20_000, mayStart: true },
])('while expiry is suspended, the time left does not matter: $name', check);

it.each<Case>([
  { name: 'the whole lease', ...LOST, leftMs: 30_000, mayStart: false },
  { name: 'a slow renewal', ...LOST, ...SLOW, leftMs: 30_000, mayStart: false },
  { name: 'a delayed renewal', ...LOST, ...DELAYED, leftMs: 30_000, mayStart: false },
  { name: 'suspended expiry', ...LOST, ...SUSPENDED, leftMs: 30_000, mayStart: false },
])('a lost lease allows no step: $name', check);
