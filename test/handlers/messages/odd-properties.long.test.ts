// No value of a property keeps a failing message from becoming a dead letter.
import { TransportError, defineHandler, fixedBackoff, poison, retry, topic } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { remoteStep } from 'pulsework/workflow';
import { expect, it, onTestFinished, vi } from 'vitest';
import { World } from '../../support/fixtures/runtime-world.js';
import { ODD_ADDRESSES, ODD_SCHEMAS, ODD_TEXTS, OTHER_PROPERTIES, STEP_ADDRESS } from './odd-properties.js';

it.each([
  { name: 'pulsework-schema', values: ODD_SCHEMAS },
  { name: 'pulsework-workflow-step', values: ODD_ADDRESSES },
  ...OTHER_PROPERTIES.map((name) => ({ name, values: ODD_TEXTS })),
])('an odd $name blocks neither a key nor a retry topic', async ({ name, values }) => {
  const world = new World();
  onTestFinished(() => world.end());
  const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(1) };
  const failing = { source: topic('t'), redelivery, handle: () => retry('no') };
  await world.start({
    handlers: [
      defineHandler({
        ...failing,
        name: 'a',
        subscription: 'a',
        type: 'key-shared',
        ordering: 'key',
        orderedNegativeAck: 'disabled',
      }),
      defineHandler({ ...failing, name: 'b', subscription: 'b', retryTopic: true }),
    ],
  });
  for (const value of values) await world.publish('t', 1, { key: 'k', properties: { [name]: value } });
  await world.clock.advanceBy(5_000);

  for (const subscription of ['a', 'b']) {
    expect(world.backlog('t', subscription)).toBe(0);
    expect((await world.deadLetters('t', subscription)).length).toBe(values.length);
  }
});

it.each(['name', 'step', 'idempotencyKey'])(
  'the %s of a step address may be omitted or a number, but not an object',
  (field) => {
    const read = (value: unknown): unknown =>
      remoteStep({ properties: { 'pulsework-workflow-step': JSON.stringify({ ...STEP_ADDRESS, [field]: value }) } });

    expect(read(undefined)).toMatchObject({ attempt: 1 });
    expect(JSON.stringify(read(4711))).toContain(':4711');
    expect(() => read({})).toThrow(`"${field}" must be a string`);
  },
);

it.each([
  { call: 'publish', registered: 'string' },
  { call: 'open', registered: undefined },
])('after a timeout of $call, a dead letter has the schema $registered', async ({ call, registered }) => {
  const world = new World();
  onTestFinished(() => world.end());
  const transport = embedded({ broker: world.broker });
  const open = transport.publisher.bind(transport);
  const timeout = new TransportError('CALL_TIMED_OUT', 'no answer', { retriable: true });
  const opening = vi.spyOn(transport, 'publisher').mockImplementation(async (name, options) => {
    if (options?.schema === undefined) return open(name, options);
    if (call === 'open') throw timeout;
    const publisher = await open(name, options);
    vi.spyOn(publisher, 'publish').mockRejectedValueOnce(timeout);
    return publisher;
  });
  const handler = defineHandler({ name: 'a', source: topic('t'), subscription: 'a', handle: () => poison('no') });
  await world.start({ transport, handlers: [handler] });

  await world.publish('t', 1, { properties: { 'pulsework-schema': '{"type":"string","definition":""}' } });
  await world.clock.advanceBy(5_000);

  expect(await world.deadLetters('t', 'a')).toHaveLength(1);
  expect(opening.mock.lastCall?.[1]?.schema?.type).toBe(registered);
});
