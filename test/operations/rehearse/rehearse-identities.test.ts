// Rehearsals of releases that give the same messages other ids or keys, or read other fields from them.
import {
  days,
  defineHandler,
  effects,
  idempotent,
  memoryIdempotencyStore,
  poison,
  seconds,
  skip,
  success,
  topic,
  type IdempotencyStore,
} from 'pulsework';
import { memoryOutbox } from 'pulsework/testing';
import { defineWorkflow, resolveOn, signalOn, startOn, type ExtendedFlow } from 'pulsework/workflow';
import { describe, expect, test } from 'vitest';
import { z } from 'zod';
import { running } from '../../stories/support/story.js';
import { expectToFailUntilAccepted, fails, passes, rehearsalOf, startFleet, verdictOf } from './verdicts.js';

const Loan = z.object({ id: z.string(), branch: z.string().optional() });
const lent = topic('lent', { payload: Loan });
const returned = topic('returned', { payload: Loan });
type Identify = (id: string) => string | undefined;
const same: Identify = (id) => id;
const prefixed: Identify = (id) => `north/${id}`;

describe('triggers', () => {
  const loan = (start = same, signal = start, { version = 1, eventId = undefined as Identify | undefined } = {}) =>
    defineWorkflow({
      ...{ name: 'loan', version, input: Loan },
      triggers: [
        startOn(lent, { id: ({ payload }) => start(payload.id) ?? skip('ignored') }),
        signalOn(returned, {
          signal: 'back',
          id: ({ payload }) => signal(payload.id) ?? skip('ignored'),
          ...(eventId && { eventId: ({ payload }) => eventId(payload.id) ?? '' }),
        }),
      ],
      run: (flow) => flow.signal('back').then(() => 'returned'),
    });

  async function library(release = running(loan()), returns = ['a', 'stray']) {
    const fleet = await startFleet(release, 1);
    for (const id of ['a', 'b', 'internal']) await fleet.publish(lent, { id });
    await fleet.advanceBy(seconds(2));
    for (const id of returns) await fleet.publish(returned, { id });
    await fleet.advanceBy(seconds(2));
    return fleet;
  }

  test('a trigger whose signals go to other ids fails, and leaves a run waiting as predicted', async () => {
    const fleet = await library();
    const after = running(loan(same, prefixed));
    await expectToFailUntilAccepted(
      fleet,
      after,
      /^error: the trigger of signal "back".*the message for "a" goes to "north\/a"$/,
    );
    await fleet.deploy(after);
    await fleet.publish(returned, { id: 'b' });
    await fleet.advanceBy(seconds(5));
    expect(await fleet.workflows.describe('loan', 'b')).toMatchObject({ status: 'running' });
  });

  test('a trigger whose starts get other ids fails even before the first signal', async () => {
    await expectToFailUntilAccepted(
      await library(undefined, []),
      running(loan(prefixed)),
      /start trigger.*"north\/internal".*miss their signals/,
    );
  });

  test('a trigger that ignores messages which it used to send causes a warning', async () => {
    expect(await verdictOf(await library(), running(loan(same, () => undefined)))).toMatchObject(
      passes(/the message for "a" is ignored/),
    );
  });

  test('a trigger with another event id causes a warning', async () => {
    const fleet = await library(running(loan(same, same, { eventId: same })));
    expect(await verdictOf(fleet, running(loan(same, same, { eventId: same })))).toMatchObject(passes());
    expect(await verdictOf(fleet, running(loan(same, same, { eventId: prefixed })))).toMatchObject(
      passes(/a duplicate would signal a run again/),
    );
  });

  test('a trigger has no finding if its ids stay, it accepts more messages, or a new version changes it', async () => {
    const fleet = await library(running(loan((id) => (id === 'internal' ? undefined : id))));
    expect(await verdictOf(fleet, running(loan()))).toMatchObject(passes());
    expect(await verdictOf(fleet, running(loan(), loan(prefixed, prefixed, { version: 2 })))).toMatchObject(passes());
  });

  test('a trigger of a callback causes a warning if its key or that of the callback changes', async () => {
    const awaiting = (ofTrigger: Identify, ofCallback: Identify) =>
      running(
        defineWorkflow({
          ...{ name: 'loan', version: 1, input: Loan },
          triggers: [
            startOn(lent, { id: ({ payload }) => payload.id }),
            resolveOn(returned, { callback: 'back', key: ({ payload }) => ofTrigger(payload.id) ?? skip('ignored') }),
          ],
          run: async (flow: ExtendedFlow, { id }) => (await flow.callback('back', { key: ofCallback(id) })).result,
        }),
      );
    const fleet = await library(awaiting(same, same));
    expect(await verdictOf(fleet, awaiting(same, same))).toMatchObject(passes());
    expect(await verdictOf(fleet, awaiting(prefixed, same))).toMatchObject(
      passes(/keys that no callback has had, such as "north\//),
    );
    expect(await verdictOf(fleet, awaiting(same, prefixed))).toMatchObject(passes(/2 runs .* under another key/));
  });
});

describe('idempotency keys', () => {
  const fines = (store: IdempotencyStore | undefined, key = same) => ({
    status: true,
    handlers: [
      defineHandler({
        ...{ name: 'fine', subscription: 'fines', source: lent, redelivery: { maxDeliveries: 1 } },
        idempotent:
          store &&
          idempotent(lent, { key: ({ payload }) => key(payload.id) as string, scope: 'lent', store, ttlMs: days(1) }),
        handle: ({ payload }) =>
          payload.id === 'bad' ? Promise.reject(new Error('no')) : payload.id === 'odd' ? poison('odd') : success(),
      }),
    ],
  });

  async function handled(store: IdempotencyStore | undefined) {
    const fleet = await startFleet(fines(store), 1);
    for (const id of ['a', 'odd', 'bad']) await fleet.publish(lent, { id });
    await fleet.advanceBy(seconds(10));
    return fleet;
  }

  test('an idempotency key causes a warning if the records are under other keys or in another store, or the option is removed', async () => {
    const store = memoryIdempotencyStore();
    const fleet = await handled(store);
    expect(await verdictOf(fleet, fines(store))).toMatchObject(passes());
    expect(await verdictOf(fleet, fines(store, prefixed))).toMatchObject(
      passes(/such as "north\/a", for 1 of 1 finished message/),
    );
    expect(await verdictOf(fleet, fines(memoryIdempotencyStore()))).toMatchObject(passes(/would find no record/));
    expect(await verdictOf(fleet, fines(undefined))).toMatchObject(passes(/loses its "idempotent"/));
    expect(store.size).toBe(2);
  });

  test('an idempotency key of a transactional inbox is looked up too', async () => {
    const store = memoryOutbox().effects();
    const inbox = (key: Identify) => ({
      status: true,
      handlers: [
        defineHandler({
          name: 'fine',
          subscription: 'fines',
          source: lent,
          effects: effects(lent, {
            key: ({ payload }) => key(payload.id) as string,
            scope: 'lent',
            store,
            ttlMs: days(1),
          }),
          handle: () => success(),
        }),
      ],
    });
    const fleet = await startFleet(inbox(same), 1);
    await fleet.publish(lent, { id: 'a' });
    await fleet.advanceBy(seconds(10));
    expect(await verdictOf(fleet, inbox(same))).toMatchObject(passes());
    expect(await verdictOf(fleet, inbox(prefixed))).toMatchObject(passes(/would find no record/));
  });

  test('an idempotency key fails if its function returns no key', async () => {
    const store = memoryIdempotencyStore();
    expect(
      await verdictOf(
        await handled(store),
        fines(store, () => undefined),
      ),
    ).toMatchObject(fails(/"key" function .* must return a string/));
  });

  test('an idempotency key has no finding if the handler gains it, or its records have expired', async () => {
    const store = memoryIdempotencyStore();
    expect(await verdictOf(await handled(undefined), fines(store))).toMatchObject(passes());
    const fleet = await handled(store);
    await fleet.scale(0);
    await fleet.advanceBy(days(2));
    await fleet.scale(1, fines(store));
    expect(await verdictOf(fleet, fines(store), { since: new Date(1) })).toMatchObject(passes());
  });

  test.each<[string, IdempotencyStore['findRecorded'], RegExp]>([
    ['cannot look up keys', undefined, /has no findRecorded/],
    ['fails', () => Promise.reject(new Error('permission denied')), /permission denied/],
  ])('an idempotency key is named as not checked if the store %s', async (_, findRecorded, reason) => {
    const store = Object.assign(memoryIdempotencyStore(), { findRecorded }) as IdempotencyStore;
    const { ok, findings, notChecked } = await rehearsalOf(await handled(store), fines(store, prefixed));
    expect({ ok, findings }).toEqual({ ok: true, findings: [] });
    expect(notChecked?.at(-1)).toMatch(/^the idempotency keys of "fine", because /);
    expect(notChecked?.at(-1)).toMatch(reason);
  });
});

test('a schema causes a warning only if it both ignores a field and expects one that no message has', async () => {
  const reading = (payload: z.ZodType) => ({
    handlers: [
      defineHandler({
        name: 'count',
        subscription: 'count',
        source: topic('lent', { payload }),
        handle: () => success(),
      }),
    ],
  });
  const fleet = await startFleet(reading(Loan), 1);
  for (const payload of [{ id: 'a', branch: 'north' }, { id: 'b' }]) await fleet.publish(lent, payload);
  const Renamed = z.object({ id: z.string(), library: z.string().optional() });
  expect(await verdictOf(fleet, reading(Renamed))).toMatchObject(
    passes(/ignores their "branch", and expects the optional "library"/),
  );
  for (const safe of [
    z.object({ id: z.string() }),
    Loan.extend(Renamed.shape),
    z.preprocess((value) => ({ ...(value as object), library: (value as z.infer<typeof Loan>).branch }), Renamed),
  ]) {
    expect(await verdictOf(fleet, reading(safe))).toMatchObject(passes());
  }
});
