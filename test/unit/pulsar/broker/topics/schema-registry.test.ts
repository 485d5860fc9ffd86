// The embedded broker judges schemas as Pulsar does. The differential campaign checks the same rules on a real broker.
import { describe, expect, it, onTestFinished, vi } from 'vitest';
import { embedded } from '../../../../../src/embedded.js';
import { consoleLogger, type SchemaInfo, type Transport, type TransportError } from '../../../../../src/index.js';
import { FakeClock } from '../../../../../src/testing/faults/fake-clock.js';
import { closedAfterTest } from '../../../../support/closed-after-test.js';
import { problemLog } from '../../../../support/problem-log.js';
import { specOf } from '../../../../support/pulsar-client/message-kit.js';
import { TOPIC, message } from '../broker-kit.js';

const record = (name: string, fields: object[] = [{ name: 'n', type: 'int' }]) => ({ type: 'record', name, fields });
const holding = (type: unknown): SchemaInfo => ({
  type: 'avro',
  definition: JSON.stringify(record('Outer', [{ name: 'value', type }])),
});
const colours = (name: string, ...symbols: string[]) => ({ type: 'enum', name, symbols });
const fixed = (name: string, size = 4) => ({ type: 'fixed', name, size });
const aliased = [{ name: 'm', type: 'int', aliases: ['n'], default: 0 }];
const list = (name: string) => record(name, [{ name: 'next', type: ['null', name] }]);

function setUp() {
  const { logger, problems } = problemLog();
  const transport = closedAfterTest(embedded({ clock: new FakeClock(), logger }));
  const outcomeOf = (opening: Promise<unknown>): Promise<string> =>
    opening.then(
      () => (problems().includes(`Pulsar would reject this schema on ${TOPIC}`) ? 'warns of' : 'accepts'),
      (error: unknown) => ((error as TransportError).code === 'SCHEMA_INCOMPATIBLE' ? 'rejects' : String(error)),
    );
  return { transport, outcomeOf };
}

describe('a change of a schema by a producer', () => {
  it.each([
    ['accepts', 'an added enum symbol', colours('C', 'RED'), colours('C', 'RED', 'BLUE')],
    ['accepts', 'a removed enum symbol', colours('C', 'RED', 'BLUE'), colours('C', 'RED')],
    ['accepts', 'an enum in another namespace', colours('a.C', 'RED'), colours('b.C', 'RED')],
    ['accepts', 'a renamed record', record('A'), record('B')],
    ['accepts', 'a renamed record in a union', ['null', record('A')], ['null', record('B')]],
    ['accepts', 'a renamed recursive record', list('A'), list('B')],
    ['warns of', 'a renamed enum', colours('C', 'RED'), colours('D', 'RED')],
    ['warns of', 'a renamed fixed type', fixed('F'), fixed('G')],
    ['rejects', 'a renamed enum with another symbol', colours('C', 'RED'), colours('D', 'RED', 'BLUE')],
    ['rejects', 'a resized fixed type', fixed('F'), fixed('F', 8)],
    ['rejects', 'a wider number', 'int', 'long'],
    ['rejects', 'a field that becomes nullable', 'string', ['null', 'string']],
    ['rejects', 'a required field that is renamed with an alias', record('A'), record('A', aliased)],
    ['rejects', 'an unknown type', 'int', 'integer'],
  ])('the broker %s %s', async (outcome, _, before, after) => {
    const { transport, outcomeOf } = setUp();
    await transport.publisher(TOPIC, { schema: holding(before) });

    expect(await outcomeOf(transport.publisher(TOPIC, { schema: holding(after) }))).toBe(outcome);
    expect(await transport.schemaOf(TOPIC)).toEqual(holding(outcome === 'rejects' ? before : after));
  });
});

describe('the schema of a consumer', () => {
  const subscribe = (transport: Transport, type = 'int') =>
    transport.subscribe(specOf(TOPIC, { schema: holding(type) }));

  it.each([
    ['accepts', 'int', 'long'],
    ['rejects', 'long', 'int'],
  ])('only has to read the topic: the broker %s reading %s as %s', async (outcome, written, read) => {
    const { transport, outcomeOf } = setUp();
    await transport.publisher(TOPIC, { schema: holding(written) });

    expect(await outcomeOf(subscribe(transport, read))).toBe(outcome);
    expect(await transport.schemaOf(TOPIC)).toEqual(holding(written));
  });

  it('is accepted without a warning on an idle, empty topic', async () => {
    const { transport, outcomeOf } = setUp();
    await (await transport.publisher(TOPIC)).close();

    expect(await outcomeOf(subscribe(transport))).toBe('accepts');
  });

  it('is accepted without a warning on a non-persistent topic, whose messages Pulsar does not store', async () => {
    const { logger, problems } = problemLog();
    const transport = closedAfterTest(embedded({ clock: new FakeClock(), logger }));
    const topic = 'non-persistent://public/default/prices';
    const reader = await transport.subscribe(specOf(topic, { acceptsAnySchema: true }));
    const received = reader.receive(new AbortController().signal);
    await transport.broker.publish(topic, message('plain'));
    await received;

    await transport.subscribe(specOf(topic, { subscription: 'typed', schema: holding('int') }));

    expect(problems()).toBe('');
  });

  it.each<[string, (transport: ReturnType<typeof embedded>) => Promise<unknown>]>([
    ['a message', ({ broker }) => broker.publish(TOPIC, message('plain'))],
    ['a producer', (transport) => transport.publisher(TOPIC)],
    ['a consumer', (transport) => transport.subscribe(specOf(TOPIC))],
    [
      'a message in one partition',
      ({ broker }) => {
        broker.createPartitionedTopic(TOPIC, 2);
        return broker.publish(`${TOPIC}-partition-1`, message('plain'));
      },
    ],
  ])('causes a warning on a topic that has %s but no schema', async (_, use) => {
    const { transport, outcomeOf } = setUp();
    await use(transport);

    expect(await outcomeOf(subscribe(transport))).toBe('warns of');
  });

  it.each([
    ['no', undefined],
    ['a silent', consoleLogger({ level: 'silent' })],
  ])('causes a process warning if there is %s logger', async (_, logger) => {
    const emit = vi.spyOn(process, 'emitWarning').mockReturnValue();
    onTestFinished(() => emit.mockRestore());
    const transport = closedAfterTest(embedded({ clock: new FakeClock(), logger }));
    await transport.broker.publish(TOPIC, message('plain'));
    await subscribe(transport);

    expect(emit.mock.calls).toEqual([[expect.stringContaining('Pulsar would reject'), 'PulseworkWarning']]);
  });
});
