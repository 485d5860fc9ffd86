// The spans of transaction coordinator calls are children of the handler run that they settle.
import { afterEach, describe, expect, it } from 'vitest';
import { TransportError } from '../../../../src/core/base/errors.js';
import { openTelemetry } from '../../../../src/otel.js';
import { OtelSdk } from '../../../support/fixtures/otel-sdk.js';
import { RuntimeStub, TOPIC, settled, startRun } from '../telemetry-kit.js';

afterEach(() => {
  OtelSdk.unregister();
});

describe("the span of a transactional handler's attempt", () => {
  it('has a child span for each transaction coordinator call, with its result', () => {
    const sdk = new OtelSdk();
    sdk.register();
    const telemetry = openTelemetry();
    telemetry.onStart?.(new RuntimeStub());
    const run = startRun(telemetry);
    run.startTransaction?.('begin')?.done();
    run.startTransaction?.('commit')?.failed(new TransportError('CONNECTION_LOST', 'gone', { retriable: true }));
    run.startTransaction?.('commit')?.done();
    run.settled(settled());

    const parent = sdk.span(`process ${TOPIC}`).spanContext().spanId;
    const calls = sdk.spans.filter(({ name }) => name.endsWith(' transaction'));
    expect(calls.map(({ name, parentSpanContext }) => [name, parentSpanContext?.spanId])).toEqual([
      ['begin transaction', parent],
      ['commit transaction', parent],
      ['commit transaction', parent],
    ]);
    expect(calls.map(({ attributes }) => attributes['error.type'])).toEqual([undefined, 'CONNECTION_LOST', undefined]);
    expect(calls[0]?.attributes).toMatchObject({
      'messaging.operation.name': 'begin',
      'messaging.operation.type': 'settle',
      'messaging.destination.name': TOPIC,
    });
  });
});

it("the commit span of a transaction shared by several messages is a child of the first message's span and links to the others", () => {
  const sdk = new OtelSdk();
  sdk.register();
  const telemetry = openTelemetry();
  telemetry.onStart?.(new RuntimeStub());
  const first = startRun(telemetry);
  const others = [startRun(telemetry), startRun(telemetry)];
  first.startTransaction?.('commit', others)?.done();
  for (const run of [first, ...others]) run.settled(settled());

  const runs = sdk.spans.filter(({ name }) => name === `process ${TOPIC}`).map((span) => span.spanContext().spanId);
  const { parentSpanContext, links } = sdk.span('commit transaction');
  expect([parentSpanContext?.spanId, ...links.map(({ context }) => context.spanId)]).toEqual(runs);
});
