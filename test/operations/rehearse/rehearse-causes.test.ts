// Rehearsals name the cause of a harm, and spare the releases that only resemble harmful ones.
import { defineHandler, minutes, seconds, success, topic } from 'pulsework';
import type { FleetRelease } from 'pulsework/testing';
import { defineWorkflow, startOn, type ExtendedFlow, type WorkflowLimits } from 'pulsework/workflow';
import { expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { fails, passes, rehearsalOf, startFleet, verdictOf } from './verdicts.js';

function course(
  run: (flow: ExtendedFlow) => Promise<unknown>,
  options: { limits?: WorkflowLimits<string>; timeoutMs?: number } = {},
) {
  return running(defineWorkflow({ name: 'course', version: 1, input: z.string(), run, ...options }));
}

/** Three runs began together. One has completed, and two wait for the signal. */
async function busySchool(release: FleetRelease) {
  const fleet = await startFleet(release, 1);
  for (const [id, input] of Object.entries({ ann: 'north', bo: 'north', cy: 'south' })) {
    await fleet.workflows.start('course', { id, input });
  }
  await fleet.advanceBy(seconds(1));
  await fleet.workflows.signal('course', 'ann', 'passed', 'safety');
  await fleet.advanceBy(seconds(1));
  return fleet;
}

test.each([undefined, minutes(5)])(
  'a condition that can no longer be met is named (timeout: %s)',
  async (timeoutMs) => {
    const requiring = (...exams: string[]) =>
      course(async (flow) => {
        const passed: unknown[] = [];
        flow.onSignal('passed', (exam) => void passed.push(exam));
        await flow.condition('trained', () => exams.some((exam) => passed.includes(exam)), { timeoutMs });
      });
    const fleet = await busySchool(requiring('safety'));
    expect(await verdictOf(fleet, requiring('health'))).toMatchObject(passes(/never meet condition "trained"/));
    expect(await verdictOf(fleet, requiring('health', 'safety'))).toMatchObject(passes());
  },
);

const limited = (limits: WorkflowLimits<string>) => course((flow) => flow.signal('passed'), { limits });

test('an added limit causes a warning if the stored runs exceed it', async () => {
  const fleet = await busySchool(course((flow) => flow.signal('passed')));
  const verdict = (limits: WorkflowLimits<string>) => verdictOf(fleet, limited(limits));
  const rate = (limit: number) => ({ limit, perMs: minutes(1) });
  const perKey = (concurrency: number) => ({ concurrency, key: (campus: string) => campus });
  expect(await verdict({ concurrency: 2 })).toMatchObject(passes(/"limits.concurrency" is 2, and 3 runs were/));
  expect(await verdict({ rate: rate(2) })).toMatchObject(passes(/"limits.rate" is 2 per 1 min, and 3 runs started/));
  expect(await verdict({ perKey: perKey(1) })).toMatchObject(passes(/perKey.concurrency" is 1, and 2 runs of one key/));
  expect(await verdict({ concurrency: 3, rate: rate(3), perKey: perKey(2) })).toMatchObject(passes());
});

test('a limit that has queued runs causes a warning only if it is lowered', async () => {
  const fleet = await busySchool(limited({ concurrency: 2 }));
  expect(await verdictOf(fleet, limited({ concurrency: 2 }))).toMatchObject(passes());
  expect(await verdictOf(fleet, limited({ concurrency: 1 }))).toMatchObject(passes(/"limits.concurrency" is 1/));
});

test('a field that a stored result lacks is named if runs block or change', async () => {
  type Check = (student: Record<string, unknown>) => unknown;
  const isSenior: Check = ({ years }) => Number(years) > 3;
  const checking = (before: Check, after: Check) =>
    course(async (flow) => {
      const student = await flow.step('enrol', () => ({ years: 4 }));
      if (before(student) === false) return 'declined';
      await flow.signal('passed');
      return after(student);
    });
  const fleet = await busySchool(checking(isSenior, isSenior));
  const cause = /the code reads "level", which the recorded value of step "enrol" lacks/;
  const hasLevel: Check = ({ level }) => level === 'senior';
  const parses: Check = (student) => z.object({ level: z.string() }).parse(student);
  const hasEither: Check = (student) => student['level'] ?? isSenior(student);
  expect(await verdictOf(fleet, checking(hasLevel, isSenior))).toMatchObject(fails(cause));
  expect(await verdictOf(fleet, checking(parses, isSenior))).toMatchObject(fails(cause));
  expect(await verdictOf(fleet, checking(isSenior, hasLevel))).toMatchObject(passes(cause));
  expect(await verdictOf(fleet, checking(hasEither, hasEither))).toMatchObject(passes());
  expect((await rehearsalOf(fleet, checking(isSenior, isSenior))).notChecked).toContain(
    'whether later steps of "course" version 1 can still read the stored results of step "enrol"',
  );
});

test.each(['uuid', 'random'] as const)('a shifted value of flow.%s() is named', async (method) => {
  const drawing = (isShifted: boolean, fee: number) =>
    course(async (flow) => {
      if (isShifted) flow[method]();
      const seat = `seat-${flow[method]()}`;
      await flow.signal('passed');
      return { seat, fee };
    });
  const fleet = await busySchool(drawing(false, 1));
  expect(await verdictOf(fleet, drawing(true, 1))).toMatchObject(passes(new RegExp(`"seat".* on flow.${method}`)));
  expect(await verdictOf(fleet, drawing(false, 2))).toMatchObject(passes(/from {"fee":1} to {"fee":2}$/));
});

/** Computes its result from a stored field after `work`. */
function charging(field: string, work: (flow: ExtendedFlow) => Promise<unknown>, options = {}) {
  return course(async (flow) => {
    const fee = await flow.step('fee', (): Record<string, number> => ({ [field]: 30 }));
    await flow.signal('passed');
    await work(flow);
    return fee[field]! * 2;
  }, options);
}
const NAN_FROM_EUROS = /^error: .* produce NaN as the result, because the code reads "euros"/;

test('another list for a map fails only the runs that have passed it, and hides no later harm', async () => {
  const sending = (item: string) => (flow: ExtendedFlow) => flow.map('send', [item], () => null);
  const fleet = await busySchool(charging('cents', sending('badge')));
  expect(await verdictOf(fleet, charging('cents', sending('diploma')))).toMatchObject(passes());
  expect(await verdictOf(fleet, charging('euros', sending('diploma')))).toMatchObject(fails(NAN_FROM_EUROS));
  const early = (item: string) => course((flow) => sending(item)(flow).then(() => flow.signal('passed')));
  expect(await verdictOf(await busySchool(early('badge')), early('diploma'))).toMatchObject(fails(/another item/));
});

test('a cleanup scope is rehearsed in completed runs and in a cancelled one', async () => {
  const cleaning = (field: string, timer: string) =>
    course(async (flow) => {
      const fee = await flow.step('fee', (): Record<string, number> => ({ [field]: 30 }));
      try {
        await flow.signal('passed');
      } finally {
        await flow.scope('sign off', () => flow.sleep(timer, 500), { onCancel: 'finish' });
      }
      return fee[field]! * 2;
    });
  const fleet = await busySchool(cleaning('cents', 'file'));
  await fleet.workflows.cancel('course', 'bo');
  expect(await verdictOf(fleet, cleaning('cents', 'file'))).toMatchObject(passes());
  expect(await verdictOf(fleet, cleaning('euros', 'file'))).toMatchObject(fails(NAN_FROM_EUROS));
  expect(await verdictOf(fleet, cleaning('cents', 'archive'))).toMatchObject(fails(/1 run .* would block/));
});

test('a completed run whose timeout a pause extended causes no warning, and still shows harm', async () => {
  const timed = (field: string) => charging(field, (flow) => flow.step('file', () => null), { timeoutMs: seconds(10) });
  const fleet = await startFleet(timed('cents'), 1);
  await fleet.workflows.start('course', { id: 'ann', input: 'north' });
  await fleet.advanceBy(seconds(1));
  await fleet.workflows.pause('course', 'ann');
  await fleet.workflows.signal('course', 'ann', 'passed', null);
  await fleet.advanceBy(seconds(20));
  await fleet.workflows.unpause('course', 'ann');
  await fleet.workflows.start('course', { id: 'bo', input: 'north' });
  expect(await verdictOf(fleet, timed('cents'))).toMatchObject(passes());
  expect(await verdictOf(fleet, timed('euros'))).toMatchObject(fails(NAN_FROM_EUROS));
});

test('a dropped field is no rename if the running release has the same default beside it', async () => {
  const Enrolment = z.object({ id: z.string(), plan: z.string().default('basic') });
  const enrolling = (input: z.ZodType<{ id: string }>) =>
    running(
      defineWorkflow({
        name: 'course',
        version: 1,
        input,
        triggers: [startOn(topic('enrolled', { payload: input }), { id: ({ payload }) => payload.id })],
        run: (flow: ExtendedFlow) => flow.signal('passed'),
      }),
    );
  const fleet = await startFleet(enrolling(Enrolment.extend({ room: z.string() })), 1);
  await fleet.publish('enrolled', { id: 'ann', room: 'A' });
  await fleet.settled();
  // An unfinished run would wait for the field.
  await fleet.workflows.signal('course', 'ann', 'passed');
  expect(await verdictOf(fleet, enrolling(Enrolment))).toMatchObject(passes());
  expect(await verdictOf(fleet, enrolling(Enrolment.extend({ hall: z.string().default('main') })))).toMatchObject(
    passes(/messages of .* ignores their "room", and expects the optional "hall",/),
  );
});

test('a release fails if it would dead-letter the messages that spell a field differently', async () => {
  const booking = (payload: z.ZodType) => ({
    handlers: [
      defineHandler({
        name: 'book',
        subscription: 'ledger',
        source: topic('fees', { payload }),
        handle: () => success(),
      }),
    ],
  });
  const fleet = await startFleet(booking(z.object({ amount_cents: z.number() })), 1);
  await fleet.scale(0);
  await fleet.publish('fees', { amount_cents: 5 });

  expect(await verdictOf(fleet, booking(z.object({ amountCents: z.number().default(0) })))).toMatchObject(
    fails(/amountCents is missing, but the message has "amount_cents"/),
  );
});

test('a renamed handler causes a warning only if it has published, even before a restart', async () => {
  const grading = (name: string) => ({
    status: true,
    handlers: [
      defineHandler({
        name,
        subscription: 'grade',
        source: topic<number>('exams'),
        handle: ({ payload }) => (payload > 50 ? success(topic<number>('awards').message(payload)) : success()),
      }),
    ],
  });
  const fleet = await startFleet(grading('grade'), 1);
  await fleet.publish('exams', 10);
  expect(await verdictOf(fleet, grading('mark'))).toMatchObject(passes(/^info: renaming "grade" to "mark".*$/));
  await fleet.publish('exams', 90);
  await fleet.settled();
  await fleet.deploy(grading('grade'));
  expect(await verdictOf(fleet, grading('mark'))).toMatchObject(passes(/^warning: renaming "grade" to "mark"/));
});

test.each<[string, unknown, (fee: { cents?: number; plan?: string }) => boolean]>([
  ['cents', 30, ({ cents = 0 }) => cents > 10],
  ['cents', { amount: 30 }, ({ cents = 0 }) => cents > 10],
  ['plan', { tier: 'paid' }, ({ plan }) => plan === 'paid'],
])('a step that is skipped because "%s" is missing from %j causes a warning', async (field, stored, isDue) => {
  const billing = (shouldCharge: typeof isDue) =>
    course(async (flow) => {
      const fee = await flow.step('fee', () => stored as { cents?: number });
      await flow.signal('passed');
      if (shouldCharge(fee)) await flow.step('charge', () => null);
    });
  const always = billing(() => true);
  const never = billing(() => false);
  const fleet = await busySchool(always);
  expect(await verdictOf(fleet, billing(isDue))).toMatchObject(passes(new RegExp(`the code reads "${field}"`)));
  expect(await verdictOf(fleet, never)).toMatchObject(passes());
});
