// "Keep the type of an Avro event" from docs/guides/handlers/schemas.md, on three workers.
import { defineHandler, minutes, success, topic } from 'pulsework';
import { avroCodec } from 'pulsework/avro';
import { defineWorkflow, startOn } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';
import { CREDIT, DEBIT, ENTRY_DEFINITION, Entry } from '../../support/fixtures/bank-entries.js';
import { running, startFleet } from '../support/story.js';

const codec = avroCodec(ENTRY_DEFINITION, { namedUnions: true });
const entries = topic('entries', { payload: Entry, codec });
const booked = topic('booked', { payload: Entry, codec });

it('a route selects the debits by their record name, and forwards them as debits', async () => {
  const book = defineHandler({
    name: 'book',
    source: entries,
    subscription: 'ledger',
    when: { event: { $type: 'bank.Debited' } },
    unmatched: 'skip',
    handle: ({ payload }) => success(booked.message(payload)),
  });
  const fleet = await startFleet({ handlers: [book] });

  for (const entry of [CREDIT, DEBIT]) await fleet.publish(entries, entry);
  await fleet.advanceBy(minutes(1));

  expect(fleet.published(booked).map(({ payload }) => payload)).toEqual([DEBIT]);
});

it.each([
  { name: 'is not published', fallback: {}, expected: [CREDIT] },
  { name: 'is published if the code names it', fallback: { $type: 'bank.Debited' }, expected: [DEBIT, CREDIT] },
])('a value that a workflow stored before the option was on $name', async ({ fallback, expected }) => {
  const input = z.object({ event: z.object({ $type: z.string().optional(), cents: z.number() }) });
  const release = (namedUnions: boolean) => {
    const format = { payload: input, codec: avroCodec(ENTRY_DEFINITION, { namedUnions }) };
    const book = defineWorkflow({
      name: 'book',
      version: 1,
      input,
      triggers: [startOn(topic('entries', format), { id: ({ payload }) => `entry-${payload.event.cents}` })],
      async run(flow, { event }) {
        await flow.sleep('review', minutes(10));
        await flow.publish(topic('booked', format), { event: { ...fallback, ...event } });
      },
    });
    return running(book);
  };
  const fleet = await startFleet(release(false));
  await fleet.publish(entries, DEBIT);
  await fleet.advanceBy(minutes(1));

  await fleet.scale(0);
  await fleet.scale(3, release(true));
  await fleet.publish(entries, CREDIT);
  await fleet.advanceBy(minutes(11));

  expect(fleet.published(booked).map(({ payload }) => payload)).toEqual(expected);
});
