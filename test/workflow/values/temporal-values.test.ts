// The values of Temporal are stored like a Date, and are accepted wherever a Date or a delay is.
import { defer, defineHandler, fixedBackoff, hours, minutes, poison, retryAfter, success, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { DeadLetters } from 'pulsework/operations';
import { testRuntime, testWorkflow } from 'pulsework/testing';
import { defineWorkflow, type ExtendedFlow } from 'pulsework/workflow';
import { afterEach, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { running, startFleet } from '../../stories/support/story.js';

const START = { id: 'A', input: null };
const ZERO = Temporal.Instant.from('2026-01-01T00:00:00Z');
const HOUR = Temporal.Duration.from({ hours: 1 });
const ONE_O_CLOCK = ZERO.add(HOUR);

const VALUES = [
  Temporal.Instant.from('2026-03-29T01:30:00.123456789Z'),
  Temporal.ZonedDateTime.from('2026-10-25T02:30:00+01:00[Europe/Berlin]'),
  Temporal.PlainDate.from('2026-03-29[u-ca=japanese]'),
  Temporal.PlainTime.from('01:30:00.000000001'),
  Temporal.PlainDateTime.from('2026-03-29T01:30'),
  Temporal.PlainYearMonth.from('2026-03'),
  Temporal.PlainMonthDay.from('02-29'),
  Temporal.Duration.from('-P1Y2M3W4DT5H6M7.000000008S'),
];

const describeAll = (values: unknown): string[] =>
  (values as typeof VALUES).map((value) => `${value[Symbol.toStringTag]} ${value.toJSON()}`);

const job = (run: (flow: ExtendedFlow, input: unknown) => Promise<unknown>, input: z.ZodType = z.unknown()) =>
  defineWorkflow({ name: 'job', version: 1, input, run });

afterEach(() => void vi.unstubAllGlobals());

it('each class arrives as what it was in an input, a step result, a signal and a result, also after a replay', async () => {
  const echo = job(async (flow, input) => {
    const loaded = await flow.step('load', () => VALUES);
    return [input, loaded, await flow.signal('more')];
  });
  await using test = await testWorkflow(echo, { strict: true });
  await test.start(echo, { id: 'A', input: VALUES });
  await test.restart();
  await test.signal(echo, 'A', 'more', VALUES);

  const result = (await test.result(echo, 'A')) as unknown[];

  expect(result.map(describeAll)).toEqual([VALUES, VALUES, VALUES].map(describeAll));
});

it('a Duration keeps its fields, although its text carries milliseconds over into seconds', async () => {
  const elapsed = ZERO.until(ONE_O_CLOCK, { largestUnit: 'milliseconds' });
  const measure = job(async (flow) => {
    const { seconds, milliseconds } = await flow.step('measure', () => elapsed);
    return { seconds, milliseconds };
  });
  await using test = await testWorkflow(measure);
  await test.start(measure, START);

  expect(await test.result(measure, 'A')).toEqual({ seconds: 0, milliseconds: hours(1) });
});

it('an Instant that a schema fills in keeps its first value', async () => {
  let count = 0;
  const input = z.object({ at: z.instanceof(Temporal.Instant).default(() => ZERO.add({ seconds: ++count })) });
  const seen = new Set<string>();
  const stamped = job(async (flow, given) => {
    seen.add(String((given as z.output<typeof input>).at));
    await flow.step('first', () => 1);
    await flow.step('second', () => 2);
  }, input);
  await using test = await testWorkflow(stamped, { strict: true });
  await test.start(stamped, { id: 'A', input: {} });

  expect(await test.ended(stamped, 'A')).toMatchObject({ status: 'completed' });
  expect(seen.size).toBe(1);
});

it('a worker without Temporal runs other workflows, and blocks a run with such a value until it is replaced', async () => {
  const wait = job(async (flow, isTemporal) => {
    const value = await flow.step('load', () => (isTemporal === true ? ZERO : new Date(0)));
    await flow.sleep('rest', hours(1));
    return JSON.stringify(value);
  });
  await using test = await testWorkflow(wait);
  await test.start(wait, { id: 'instant', input: true });
  await test.start(wait, { id: 'date', input: false });

  test.kill();
  vi.stubGlobal('Temporal', undefined);
  await test.restart();
  await test.advanceBy(hours(2));
  expect(await test.describe(wait, 'date')).toMatchObject({ status: 'completed' });
  expect(await test.describe(wait, 'instant')).toMatchObject({
    status: 'blocked',
    error: { message: expect.stringContaining('use a build of Node that has Temporal') as string },
  });

  vi.unstubAllGlobals();
  await test.restart();
  expect(await test.result(wait, 'instant')).toBe('"2026-01-01T00:00:00Z"');
});

it.each([
  { name: 'a Duration', until: HOUR, sleptMs: hours(1) },
  { name: 'a Duration in days', until: Temporal.Duration.from({ days: 2 }), sleptMs: hours(48) },
  { name: 'a negative Duration', until: HOUR.negated(), sleptMs: 0 },
  { name: 'an Instant', until: ONE_O_CLOCK, sleptMs: hours(1) },
  { name: 'an Instant between two milliseconds', until: ONE_O_CLOCK.add({ nanoseconds: 1 }), sleptMs: hours(1) + 1 },
  { name: 'a ZonedDateTime', until: ONE_O_CLOCK.toZonedDateTimeISO('Asia/Tokyo'), sleptMs: hours(1) },
])('flow.sleep takes $name', async ({ until, sleptMs }) => {
  const nap = job(async (flow) => {
    await flow.sleep('nap', until);
    return flow.now() - ZERO.epochMilliseconds;
  });
  await using test = await testWorkflow(nap);
  await test.start(nap, START);

  expect(await test.result(nap, 'A')).toBe(sleptMs);
});

it.each(['P1Y', 'P1M', 'P1W'])('the Duration %s is refused, because its length is not fixed', async (text) => {
  const delay = Temporal.Duration.from(text);
  const says = `got the Duration ${text}, whose length depends on the calendar`;
  const nap = job((flow) => flow.sleep('nap', delay));
  await using test = await testWorkflow(nap);
  await test.start(nap, START);

  expect((await test.describe(nap, 'A'))?.error?.message).toContain(says);
  expect(() => fixedBackoff(delay)).toThrow(says);
  await expect(test.advanceBy(delay)).rejects.toThrow(says);
});

it('outcomes and backoffs take a Duration, and defer takes an Instant', () => {
  expect(retryAfter(HOUR)).toEqual(retryAfter(hours(1)));
  expect(defer(HOUR)).toEqual(defer(hours(1)));
  expect(defer(ONE_O_CLOCK)).toEqual(defer(new Date('2026-01-01T01:00:00Z')));
  expect(fixedBackoff(HOUR)(1, () => 0)).toBe(hours(1));
});

it('a start and the messages of a test, a handler and a workflow wait for an Instant', async () => {
  const reminders = topic<string>('reminders');
  const options = { deliverAt: ONE_O_CLOCK, eventTime: ZERO.add({ nanoseconds: 1 }) };
  const received: string[] = [];
  const remind = defineHandler({
    name: 'remind',
    source: reminders,
    subscription: 'remind',
    handle: ({ payload, eventTimeMs }) => {
      if (payload === 'forward') return success(reminders.message('handler', options));
      received.push(`${payload} ${eventTimeMs === ZERO.epochMilliseconds}`);
      return success();
    },
  });
  const announce = job((flow) => flow.publish(reminders, flow.id, options));
  await using kit = await testRuntime({ handlers: [remind], ...running(announce) });
  await kit.publish(reminders, 'test', options);
  await kit.publish(reminders, 'forward');
  await kit.workflows.start(announce, { id: 'workflow', input: null });
  const late = await kit.workflows.start(announce, { id: 'late', input: null, startAt: ONE_O_CLOCK });

  await kit.advanceBy(Temporal.Duration.from({ minutes: 59 }));
  expect(received).toEqual([]);
  expect(await late.describe()).toMatchObject({ status: 'running' });
  await kit.advanceBy(minutes(2));

  expect(received.toSorted()).toEqual(['handler true', 'late true', 'test true', 'workflow true']);
});

it('a query for dead letters takes Instants', async () => {
  const orders = topic<string>('orders');
  const billing = defineHandler({
    name: 'billing',
    source: orders,
    subscription: 'billing',
    handle: () => poison('no'),
  });
  const fleet = await startFleet({ handlers: [billing] }, { workers: 1 });
  await fleet.publish(orders, 'early');
  await fleet.advanceBy(HOUR.add(HOUR));
  await fleet.publish(orders, 'late');
  await fleet.settled();

  const letters = await fleet.operate((config, transport) =>
    Array.fromAsync(new DeadLetters({ ...config, transport }).list({ since: ONE_O_CLOCK })),
  );

  expect(letters.map(({ payload }) => payload)).toEqual(['late']);
});

it('an Avro timestamp takes a ZonedDateTime', () => {
  const at = { name: 'at', type: { type: 'long', logicalType: 'timestamp-millis' } };
  const codec = avroCodec({ type: 'record', name: 'Visit', fields: [at] });

  expect(codec.encode({ at: ONE_O_CLOCK.toZonedDateTimeISO('Asia/Tokyo') })).toEqual(
    codec.encode({ at: new Date('2026-01-01T01:00:00Z') }),
  );
});
