// Dead letter operations on a large queue of the embedded broker.
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import { beforeEach, expect, it } from 'vitest';
import { DeadLetterWorld, listAll, numbersOf } from '../../support/fixtures/dead-letter-world.js';

let broker: EmbeddedBroker;
let world: DeadLetterWorld;

beforeEach(() => {
  const owner = embedded();
  broker = owner.broker;
  world = new DeadLetterWorld(() => embedded({ broker }));
});

it('purging every second of 20,100 dead letters keeps the rest and leaves fewer than 10,000 acknowledgement holes', async () => {
  await world.store(20_100);
  const letters = world.letters();

  await letters.purge({ fingerprint: 'odd' });

  const left = await listAll(letters);
  expect(numbersOf(left)).toEqual(Array.from({ length: 10_050 }, (_, n) => 2 * n));
  expect(left.filter(({ properties }) => !('pulsework-moved-from' in properties)).length).toBeLessThan(10_000);
});
