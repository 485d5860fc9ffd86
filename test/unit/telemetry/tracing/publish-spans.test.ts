// The span of a publish, and the context it puts on the message.
import { SpanKind, SpanStatusCode, context, trace, type TextMapPropagator } from '@opentelemetry/api';
import { CompositePropagator, W3CTraceContextPropagator, suppressTracing } from '@opentelemetry/core';
import { AlwaysOffSampler, type Sampler } from '@opentelemetry/sdk-trace';
import { afterEach, describe, expect, it } from 'vitest';
import { copyProperties } from '../../../../src/core/message/properties.js';
import { TransportError } from '../../../../src/core/base/errors.js';
import { openTelemetry, type OpenTelemetryOptions } from '../../../../src/otel.js';
import type { PublishKind, PublishObserver, RunObserver, Telemetry } from '../../../../src/ports/telemetry.js';
import { OtelSdk } from '../../../support/fixtures/otel-sdk.js';
import { CREATION, RuntimeStub, TOPIC, TRACE, TRACEPARENT, runStart, settled, startRun } from '../telemetry-kit.js';

const TO = 'persistent://public/default/receipts';
const ID = { ledgerId: 1, entryId: 2, partition: -1, batchIndex: -1, batchSize: 0, topic: TO };

function started(options: OpenTelemetryOptions = {}, sampler?: Sampler): { sdk: OtelSdk; telemetry: Telemetry } {
  const sdk = new OtelSdk(sampler);
  sdk.register();
  const telemetry = openTelemetry(options);
  telemetry.onStart?.(new RuntimeStub());
  return { sdk, telemetry };
}

interface Given {
  readonly kind?: PublishKind;
  readonly run?: RunObserver | undefined;
  readonly properties?: Readonly<Record<string, string>>;
  readonly isRelayed?: boolean;
}

function startPublish(telemetry: Telemetry, given: Given = {}): PublishObserver {
  const { kind = 'message', run, properties = {}, isRelayed } = given;
  const message = { payload: new Uint8Array(3), properties: copyProperties(properties) };
  const publish = telemetry.startPublish?.({ kind, topic: TO, message, run, isRelayed });
  if (publish === undefined) throw new Error('the publish is not observed');
  return publish;
}

afterEach(() => {
  OtelSdk.unregister();
});

describe('a publish span', () => {
  it("inside a handler is a child of the handler's span, and is written to the message's traceparent property", () => {
    const { sdk, telemetry } = started();
    const run = startRun(telemetry);
    const publish = startPublish(telemetry, { run, properties: { tenant: 'acme' } });
    publish.done(ID);
    run.settled(settled());

    const [send, process] = sdk.spans;
    expect([send?.name, send?.kind, send?.status.code]).toEqual([
      `send ${TO}`,
      SpanKind.PRODUCER,
      SpanStatusCode.UNSET,
    ]);
    expect(send?.parentSpanContext?.spanId).toBe(process?.spanContext().spanId);
    expect({ ...publish.properties }).toEqual({
      tenant: 'acme',
      traceparent: `00-${TRACE}-${send?.spanContext().spanId ?? ''}-01`,
    });
    expect(send?.attributes).toEqual({
      'messaging.system': 'pulsar',
      'messaging.operation.name': 'send',
      'messaging.operation.type': 'send',
      'messaging.destination.name': TO,
      'messaging.message.id': '1:2:-1',
      'pulsework.publish.kind': 'message',
    });
  });

  it('outside a handler is a child of the active span', () => {
    const { sdk, telemetry } = started();
    trace.getTracer('app').startActiveSpan('request', (request) => {
      startPublish(telemetry).done(ID);
      request.end();
    });

    expect(sdk.span(`send ${TO}`).parentSpanContext?.spanId).toBe(sdk.span('request').spanContext().spanId);
  });

  it('has no parent if the publishing handler is traced by a telemetry plugin other than openTelemetry()', () => {
    const { sdk, telemetry } = started();
    const run: RunObserver = {
      within: (call) => call(),
      settled: () => undefined,
      settlementFailed: () => undefined,
      dropped: () => undefined,
    };
    startPublish(telemetry, { run }).done(ID);

    expect(sdk.span(`send ${TO}`).parentSpanContext).toBeUndefined();
  });

  it("of a message sent by the outbox relay is a child of the message's traceparent, not of the active span", () => {
    const { sdk, telemetry } = started();
    trace.getTracer('app').startActiveSpan('somebody else', (other) => {
      startPublish(telemetry, { isRelayed: true, properties: { traceparent: TRACEPARENT } }).done(ID);
      startPublish(telemetry, { isRelayed: true }).done(ID);
      other.end();
    });

    const [carried, alone] = sdk.spans;
    expect([carried?.parentSpanContext?.spanId, carried?.links]).toEqual([CREATION, []]);
    expect(alone?.parentSpanContext).toBeUndefined();
  });

  it('has an error status on failure, and a retry gets its own span', () => {
    const { sdk, telemetry } = started();
    startPublish(telemetry).failed(new TransportError('CONNECTION_LOST', 'gone', { retriable: true }));
    startPublish(telemetry).done({ ...ID, partition: 4 });

    const [failed, done] = sdk.spans;
    expect(failed?.status).toEqual({ code: SpanStatusCode.ERROR, message: 'gone' });
    expect(failed?.attributes['error.type']).toBe('CONNECTION_LOST');
    expect(done?.attributes['messaging.destination.partition.id']).toBe('4');
  });

  it('that is not sampled still injects its context', () => {
    const { telemetry } = started({}, new AlwaysOffSampler());
    const run = startRun(telemetry);

    expect(startPublish(telemetry, { run }).properties['traceparent']).toMatch(new RegExp(`^00-${TRACE}-\\w{16}-00$`));
  });

  it('is not created while tracing is suppressed, and the message is unchanged', () => {
    const { sdk, telemetry } = started();
    const properties = { traceparent: TRACEPARENT };
    const publish = context.with(suppressTracing(context.active()), () => startPublish(telemetry, { properties }));
    publish.done(ID);

    expect([{ ...publish.properties }, sdk.started]).toEqual([properties, 0]);
  });
});

describe('a trace context already on an outgoing message', () => {
  it('is replaced in any letter case, and linked from the publish span', () => {
    const { sdk, telemetry } = started();
    const properties = {
      traceparent: TRACEPARENT,
      Traceparent: 'old',
      tracestate: 'a=b',
      BAGGAGE: 'x=y',
      tenant: 'acme',
    };
    const publish = startPublish(telemetry, { properties });
    publish.done(ID);

    const span = sdk.span(`send ${TO}`);
    expect({ ...publish.properties }).toEqual({
      tenant: 'acme',
      traceparent: `00-${span.spanContext().traceId}-${span.spanContext().spanId}-01`,
    });
    expect(span.links.map(({ context: { spanId } }) => spanId)).toEqual([CREATION]);
  });

  it.each(['dead-letter', 'retry-letter'] as const)(
    'is saved in pulsework-origin-traceparent when a %s is published',
    (kind) => {
      const { sdk, telemetry } = started();
      const run = startRun(telemetry);
      const publish = startPublish(telemetry, { kind, run, properties: { traceparent: TRACEPARENT } });
      publish.done(ID);

      const span = sdk.span(`send ${TO}`);
      expect(publish.properties['pulsework-origin-traceparent']).toBe(TRACEPARENT);
      expect(publish.properties['traceparent']).toContain(span.spanContext().spanId);
      expect(span.links.map(({ context: { spanId } }) => spanId)).toEqual([CREATION]);
    },
  );

  it('does not overwrite an existing pulsework-origin-traceparent property when the message is dead-lettered', () => {
    const { sdk, telemetry } = started();
    const origin = '00-33333333333333333333333333333333-4444444444444444-01';
    const properties = { traceparent: TRACEPARENT, 'pulsework-origin-traceparent': origin };
    const publish = startPublish(telemetry, { kind: 'dead-letter', properties });
    publish.done(ID);

    expect(publish.properties['pulsework-origin-traceparent']).toBe(origin);
    expect(sdk.span(`send ${TO}`).links.map(({ context: { spanId } }) => spanId)).toEqual(['4444444444444444']);
  });

  it('is the parent of the publish span when a dead letter is published outside a handler', () => {
    const { sdk, telemetry } = started();
    trace.getTracer('app').startActiveSpan('boot', (boot) => {
      startPublish(telemetry, { kind: 'dead-letter', properties: { traceparent: TRACEPARENT } }).done(ID);
      boot.end();
    });

    expect(sdk.span(`send ${TO}`).parentSpanContext?.spanId).toBe(CREATION);
  });
});

describe('the trace context of a dead letter', () => {
  const baggage = `x=${'y'.repeat(1_000)}`;
  const carried = { traceparent: TRACEPARENT, baggage };

  it('includes the baggage if the original message carried it', () => {
    const { telemetry } = started();
    const run = startRun(telemetry, { properties: copyProperties(carried) });
    const letter = startPublish(telemetry, { kind: 'dead-letter', run, properties: carried });
    expect(letter.properties['baggage']).toBe(baggage);
  });

  it('omits the active baggage if the original message had none, although an ordinary outgoing message includes it', () => {
    const { telemetry } = started();
    const run = startRun(telemetry, { properties: copyProperties(carried) });
    const letter = startPublish(telemetry, { kind: 'dead-letter', run });
    expect(Object.keys(letter.properties)).toEqual(['traceparent']);
    expect(startPublish(telemetry, { run }).properties['baggage']).toBe(baggage);
  });
});

describe.each(['retry-letter', 'dead-letter'] as const)('the trace properties of a %s', (kind) => {
  const carried = { traceparent: TRACEPARENT, tracestate: 'vendor=1', baggage: 'tenant=acme' };
  const vendorPropagator: TextMapPropagator = {
    fields: () => ['x-span', 'x-parent-span'],
    extract: (parent) => parent,
    inject: (_, carrier, setter) => setter.set(carrier, 'x-span', 'new'),
  };

  function copyOf(properties: Record<string, string>, options: OpenTelemetryOptions = {}) {
    const { telemetry } = started(options);
    const run = startRun(telemetry, { properties: copyProperties(properties) });
    return { ...startPublish(telemetry, { kind, run, properties }).properties };
  }

  it('include the baggage if the propagator writes only the span', () => {
    const letter = copyOf(carried, { propagator: new W3CTraceContextPropagator() });

    expect(letter).toMatchObject({ tracestate: 'vendor=1', baggage: 'tenant=acme' });
    expect(letter['traceparent']).not.toBe(TRACEPARENT);
  });

  it('lose the tracestate of the old trace with "traceMode: link"', () => {
    const letter = copyOf(carried, { propagator: new W3CTraceContextPropagator(), traceMode: 'link' });

    expect(Object.keys(letter).sort()).toEqual(['baggage', 'pulsework-origin-traceparent', 'traceparent']);
  });

  it("include the W3C fields, but not the old span's own fields, with a vendor's propagator", () => {
    const letter = copyOf({ ...carried, 'x-span': 'old', 'x-parent-span': 'older' }, { propagator: vendorPropagator });

    expect(letter).toEqual({ ...carried, 'x-span': 'new', 'pulsework-origin-traceparent': TRACEPARENT });
  });

  it('are all kept without a propagator', () => {
    expect(copyOf(carried, { propagator: new CompositePropagator() })).toMatchObject(carried);
  });

  it('are all kept if the propagator throws', () => {
    const inject = (): never => {
      throw new Error('broken');
    };
    const properties = { ...carried, 'x-span': 'old' };

    expect(copyOf(properties, { propagator: { ...vendorPropagator, inject } })).toMatchObject(properties);
  });

  it.each([
    { name: 'arrived without a span', baggage: `note=${'y'.repeat(1_000)}` },
    { name: 'would not fit once it is escaped', baggage: `path=${'/'.repeat(1_000)}` },
    { name: 'is too long for the propagator', baggage: `note=${'y'.repeat(5_000)}` },
  ])('include baggage that $name', ({ baggage }) => {
    expect(copyOf({ baggage })).toEqual({ baggage, traceparent: expect.any(String) as string });
  });
});

describe('the properties of a message published with tracing', () => {
  it('still include properties named __proto__, constructor and toString', () => {
    const { telemetry } = started();
    const properties = copyProperties(JSON.parse('{"__proto__":"a","constructor":"b","toString":"c"}') as never);
    const publish = startPublish(telemetry, { properties });

    expect(Object.keys(publish.properties)).toEqual(['__proto__', 'constructor', 'toString', 'traceparent']);
    expect(Object.getPrototypeOf(publish.properties)).toBeNull();
  });

  it("are copied, so the caller's message is unchanged", () => {
    const { telemetry } = started();
    const properties = copyProperties({ traceparent: TRACEPARENT });
    const message = { payload: null, properties };
    telemetry.startPublish?.({ kind: 'message', topic: TO, message, run: undefined });

    expect({ ...properties }).toEqual({ traceparent: TRACEPARENT });
  });
});

describe('acknowledgement spans', () => {
  const name = `ack ${TOPIC}`;

  it.each([
    ['off', 0, 0],
    ['errors', 0, 1],
    ['all', 1, 1],
  ] as const)(
    'with "settleSpans: %s" are created %i times for a successful ack and %i times for a failed ack',
    (settleSpans, whenDone, whenFailed) => {
      const { sdk, telemetry } = started({ settleSpans });
      startRun(telemetry).startAcknowledge?.()?.done();
      expect(sdk.names.filter((each) => each === name)).toHaveLength(whenDone);
      sdk.spans.length = 0;

      startRun(telemetry).startAcknowledge?.()?.failed(new Error('lost'));
      const failed = sdk.spans.filter((span) => span.name === name);
      expect(failed.map(({ kind, status: { code } }) => [kind, code])).toEqual(
        Array.from({ length: whenFailed }, () => [SpanKind.CLIENT, SpanStatusCode.ERROR]),
      );
    },
  );

  it("are children of the handler attempt's span", () => {
    const { sdk, telemetry } = started({ settleSpans: 'all' });
    const run = startRun(telemetry, { id: runStart().id });
    run.startAcknowledge?.()?.done();
    run.settled(settled());

    expect(sdk.span(name).parentSpanContext?.spanId).toBe(sdk.span(`process ${TOPIC}`).spanContext().spanId);
    expect(sdk.span(name).attributes).toMatchObject({ 'messaging.operation.type': 'settle' });
  });
});
