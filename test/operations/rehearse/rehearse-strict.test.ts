// Strict rehearsals, and the names with which a user accepts a warning.
import { minutes, seconds } from 'pulsework';
import type { RehearsalFinding } from 'pulsework/operations';
import type { TestFleet } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { withAcceptance } from '../../../src/tools/operations/rehearse/base/acceptance.js';
import { running } from '../../stories/support/story.js';
import { rehearsalOf, startFleet } from './verdicts.js';

function claims({ fee = 1, pause1Ms = seconds(4), pause2Ms = seconds(4), concurrency = 100 } = {}) {
  const claim = defineWorkflow({
    name: 'claim',
    version: 1,
    input: z.number(),
    limits: { concurrency },
    async run(flow: ExtendedFlow, cents) {
      await flow.signal('approved');
      await flow.sleep('pause 1', pause1Ms);
      await flow.sleep('pause 2', pause2Ms);
      return cents - fee;
    },
  });
  return running(claim);
}

/** Completes one claim, and leaves another waiting. */
async function addClaims(fleet: TestFleet, cents: number) {
  await fleet.workflows.start('claim', { id: `paid-${cents}`, input: cents });
  await fleet.workflows.start('claim', { id: `open-${cents}`, input: cents });
  await fleet.workflows.signal('claim', `paid-${cents}`, 'approved', null);
  await fleet.advanceBy(minutes(1));
}

async function busyInsurer() {
  const fleet = await startFleet(claims(), 1);
  await addClaims(fleet, 100);
  return fleet;
}

const namesOf = (findings: readonly RehearsalFinding[]) => findings.flatMap(({ acceptName }) => acceptName ?? []);

test('a warning fails only a strict rehearsal, and only until it is accepted', async () => {
  const fleet = await busyInsurer();
  const release = claims({ fee: 2 });

  const { ok, findings } = await rehearsalOf(fleet, release, { strict: true });

  expect(ok).toBe(false);
  expect(findings).toMatchObject([{ status: 'warning', acceptName: expect.stringMatching(/^warning:[\da-f]{8}$/) }]);
  expect(await rehearsalOf(fleet, release)).toMatchObject({ ok: true, findings });
  expect(await rehearsalOf(fleet, release, { strict: true, accept: namesOf(findings) })).toMatchObject({
    ok: true,
    findings: [{ status: 'warning', message: expect.stringMatching(/from 99 to 98 \(accepted\)$/) }],
  });
  expect(await rehearsalOf(fleet, claims(), { strict: true })).toMatchObject({ ok: true, findings: [] });
});

test('the name of a warning stays the same while its counts and examples change', async () => {
  const fleet = await busyInsurer();
  const release = claims({ fee: 2, pause1Ms: 4, concurrency: 1 });
  const before = (await rehearsalOf(fleet, release)).findings;

  await addClaims(fleet, 250);
  const after = (await rehearsalOf(fleet, release)).findings;

  expect(new Set(namesOf(before)).size).toBe(3);
  expect(after.map(({ message }) => message).join()).toMatch(/from 249 to 248/);
  expect(namesOf(after).toSorted()).toEqual(namesOf(before).toSorted());
});

test('an accepted name does not cover another warning of the same kind', async () => {
  const fleet = await busyInsurer();
  const accept = namesOf((await rehearsalOf(fleet, claims({ pause1Ms: 4 }))).findings);

  const { ok, findings } = await rehearsalOf(fleet, claims({ pause1Ms: 4, pause2Ms: 4 }), { strict: true, accept });

  expect(ok).toBe(false);
  expect(findings.filter(({ acceptName }) => acceptName).map(({ message }) => message)).toEqual([
    expect.stringContaining('sleep "pause 2"'),
  ]);
});

test('an accepted name does not cover a later change of the same timer', async () => {
  const fleet = await busyInsurer();
  const intended = claims({ pause1Ms: seconds(40) });
  const accept = namesOf((await rehearsalOf(fleet, intended)).findings);
  await fleet.deploy(intended);
  await addClaims(fleet, 250);

  const { ok, findings } = await rehearsalOf(fleet, claims({ pause1Ms: 40 }), { strict: true, accept });

  expect(accept).toHaveLength(1);
  expect(ok).toBe(false);
  expect(findings).toMatchObject([{ message: expect.stringMatching(/for sleep "pause 1"$/) }]);
});

test('the name of a warning stays the same for a timer that depends on the run', async () => {
  const releaseOf = (unitMs: number) =>
    running(
      defineWorkflow({
        name: 'claim',
        version: 1,
        input: z.number(),
        run: (flow: ExtendedFlow, cents) => flow.signal('approved').then(() => flow.sleep('pause', cents * unitMs)),
      }),
    );
  const fleet = await startFleet(releaseOf(100), 1);
  for (const cents of [100, 200]) await addClaims(fleet, cents);
  const accept = namesOf((await rehearsalOf(fleet, releaseOf(1))).findings);

  await addClaims(fleet, 300);

  expect(accept).toHaveLength(1);
  expect(await rehearsalOf(fleet, releaseOf(1), { strict: true, accept })).toMatchObject({ ok: true });
});

test('the name of a warning does not accept the same finding once it is an error', () => {
  const finding = { check: 'handlers', message: 'a route is gone', acceptName: 'billing@orders' } as const;
  const accept = namesOf([withAcceptance({ ...finding, status: 'warning' }, [])]);

  expect(accept).toEqual([expect.stringMatching(/^warning:/)]);
  expect(withAcceptance({ ...finding, status: 'error' }, accept)).toEqual({ ...finding, status: 'error' });
  expect(withAcceptance({ ...finding, status: 'warning' }, ['billing']).message).toMatch(/\(accepted\)$/);
});
