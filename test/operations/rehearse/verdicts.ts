// Rehearses a release against a test fleet.
import { rehearse, type Rehearsal, type RehearsalFinding, type RehearseOptions } from 'pulsework/operations';
import { testFleet, type FleetRelease, type TestFleet } from 'pulsework/testing';
import { expect, onTestFinished } from 'vitest';

export async function startFleet(release: FleetRelease, workers = 2) {
  const fleet = await testFleet(release, { workers });
  onTestFinished(() => fleet.close());
  return fleet;
}

export function rehearsalOf(fleet: TestFleet, release: FleetRelease, options?: RehearseOptions) {
  return fleet.operate((config, transport) => rehearse(config, transport, options), release);
}

export function expectTexts(findings: readonly RehearsalFinding[], patterns: readonly RegExp[]): void {
  expect(findings.map(({ status, message }) => `${status}: ${message}`)).toEqual(
    patterns.map((pattern): unknown => expect.stringMatching(pattern)),
  );
}

/** A check that throws has no findings either, so it must not pass for a clean result. */
function expectNoFailedCheck({ notChecked = [] }: Rehearsal): void {
  const failed = /, because (?!that version has no completed run|they would block|"resolve" cannot list)/;
  expect(notChecked.filter((text) => failed.test(text))).toEqual([]);
}

/** Expects exactly one finding for each pattern, in this order. */
export async function expectFindings(
  fleet: TestFleet,
  release: FleetRelease,
  patterns: readonly RegExp[],
  options?: RehearseOptions,
) {
  const report = await rehearsalOf(fleet, release, options);
  expectTexts(report.findings, patterns);
  expectNoFailedCheck(report);
  return report;
}

export async function verdictOf(fleet: TestFleet, release: FleetRelease, options?: RehearseOptions) {
  await fleet.settled();
  const report = await rehearsalOf(fleet, release, options);
  expectNoFailedCheck(report);
  const { ok, findings } = report;
  const text = findings.map(({ status, message }) => `${status}: ${message}`).join('\n');
  return { ok, text, accept: findings.flatMap(({ acceptName }) => acceptName ?? []) };
}

export const fails = (text: RegExp) => ({ ok: false, text: expect.stringMatching(text) });
export const passes = (text: RegExp = /^$/) => ({ ok: true, text: expect.stringMatching(text) });

/** Also checks the way forward. */
export async function expectToFailUntilAccepted(fleet: TestFleet, release: FleetRelease, text: RegExp) {
  const { accept, ...verdict } = await verdictOf(fleet, release);
  expect(verdict).toEqual(fails(text));
  expect(await verdictOf(fleet, release, { accept: ['unrelated'] })).toMatchObject({ ok: false });
  expect(await verdictOf(fleet, release, { accept })).toMatchObject(passes(/warning: /));
}
