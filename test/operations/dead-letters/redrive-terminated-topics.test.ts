// A redrive via the handler ends if it needs a topic that will never accept a message.
import { minutes, poison, success, topic, type HandlerDefinition } from 'pulsework';
import { embedded, type EmbeddedBroker } from 'pulsework/embedded';
import { FakeClock } from 'pulsework/testing';
import { beforeEach, expect, it } from 'vitest';
import { DeadLetterWorld, listAll, numbersOf } from '../../support/fixtures/dead-letter-world.js';

let clock: FakeClock;
let broker: EmbeddedBroker;
let world: DeadLetterWorld;

beforeEach(async () => {
  clock = new FakeClock();
  broker = embedded({ clock }).broker;
  world = new DeadLetterWorld(() => embedded({ broker, clock }));
  await world.store(3);
  broker.createTopic('out');
});

/** The result or the error after ten minutes, and the letters that are left. */
async function redrive(handler: HandlerDefinition = world.handler()): Promise<[unknown, number[]]> {
  const letters = world.letters([handler]);
  const query = { topic: world.queue };
  // Loads the codec, which takes real time.
  await listAll(letters, query);
  let end: unknown = 'still running';
  void letters.redrive(query).then(
    (result) => (end = result),
    (error: unknown) => (end = error),
  );
  await clock.advanceBy(minutes(10));
  return [end, end === 'still running' ? [] : numbersOf(await listAll(letters, query))];
}

function terminatedError(name: string): object {
  return {
    code: 'TOPIC_TERMINATED',
    message: expect.stringContaining(`${name} is terminated, so the redrive stopped`),
  };
}

it('fails and keeps a letter that fails again if the dead letter topic is terminated', async () => {
  broker.terminate(world.queue);
  world.outcome = ({ key }) => (key === 'k1' ? poison('still declined') : success());

  expect(await redrive()).toMatchObject([terminatedError(world.queue), [1]]);
});

it('fails and keeps the letters if the output topic is terminated', async () => {
  broker.terminate('out');
  world.outcome = () => success(topic('out').message(1));

  expect(await redrive()).toMatchObject([terminatedError('out'), [0, 1, 2]]);
});

it('fails and keeps the remaining letters if the output topic is terminated during the redrive', async () => {
  world.outcome = ({ key }) => {
    if (key === 'k1') broker.terminate('out');
    return success(topic('out').message(1));
  };

  expect(await redrive(world.handler({ concurrency: 1 }))).toMatchObject([terminatedError('out'), [1, 2]]);
});

it('uses the fallback topic if the dead letter topic is terminated', async () => {
  broker.terminate(world.queue);
  world.outcome = () => poison('still declined');

  const handler = world.handler({ onDeadLetterRefused: { fallbackTopic: 'spare' } });

  expect(await redrive(handler)).toMatchObject([{ failed: 3 }, []]);
});
