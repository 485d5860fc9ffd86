// `openTelemetry()` validates its options, and does no work per message without an SDK.
import { context, metrics, propagation, trace, type Tracer, type TracerProvider } from '@opentelemetry/api';
import { afterEach, describe, expect, it, onTestFinished, vi } from 'vitest';
import type { ConfigurationError } from '../../../src/core/base/errors.js';
import { openTelemetry, type OpenTelemetryOptions } from '../../../src/otel.js';
import type { Telemetry } from '../../../src/ports/telemetry.js';
import { OtelSdk } from '../../support/fixtures/otel-sdk.js';
import { RuntimeStub, TOPIC, runStart, settled, startRun } from './telemetry-kit.js';

const message = { payload: null, properties: {} };
const publish = { kind: 'message', topic: TOPIC, message, run: undefined } as const;
const batch = { handler: 'h', subscription: 's', deliveries: [runStart()] };

/** What the telemetry observes of one of each. */
function observed(telemetry: Telemetry): boolean[] {
  const all = [telemetry.startRun?.(runStart()), telemetry.startBatch?.(batch), telemetry.startPublish?.(publish)];
  return all.map((observer) => observer !== undefined);
}

afterEach(() => {
  OtelSdk.unregister();
});

describe('openTelemetry without an SDK', () => {
  it('records nothing and logs one warning with the remedy', () => {
    let spans = 0;
    const noop = trace.getTracer('noop');
    const counting = { startSpan: (...given: Parameters<Tracer['startSpan']>) => (spans++, noop.startSpan(...given)) };
    const tracerProvider = { getTracer: () => counting as Tracer } satisfies TracerProvider;
    const runtime = new RuntimeStub();
    const telemetry = openTelemetry({ tracerProvider });
    telemetry.onStart?.(runtime);
    const atStart = spans;

    expect(observed(telemetry)).toEqual([false, false, false]);
    telemetry.onSettled?.(settled());
    telemetry.onDrain?.();
    telemetry.onClose?.();
    expect([atStart, spans]).toEqual([1, 1]);
    expect(runtime.lines.map(({ level }) => level)).toEqual(['warn']);
    expect(runtime.lines[0]?.message).toContain('register an SDK before Runtime.start');
  });

  it('ignores an SDK that is registered after the start', () => {
    const telemetry = openTelemetry();
    telemetry.onStart?.(new RuntimeStub());
    new OtelSdk().register();

    expect(observed(telemetry)).toEqual([false, false, false]);
  });
});

describe('openTelemetry with an SDK registered before the start', () => {
  it('records no spans or metrics after the runtime closes', () => {
    new OtelSdk().register();
    const telemetry = openTelemetry();
    telemetry.onStart?.(new RuntimeStub());
    telemetry.onClose?.();

    expect(observed(telemetry)).toEqual([false, false, false]);
  });

  it('records spans and metrics without a warning, even if openTelemetry() was called before the SDK was created', async () => {
    const telemetry = openTelemetry();
    const sdk = new OtelSdk();
    sdk.register();
    const runtime = new RuntimeStub();
    telemetry.onStart?.(runtime);
    startRun(telemetry).settled(settled());

    expect(observed(telemetry)).toEqual([true, true, true]);
    expect((await sdk.points()).has('messaging.process.duration')).toBe(true);
    expect(sdk.names).toEqual([`process ${TOPIC}`]);
    expect(runtime.lines).toEqual([]);
  });

  it('records only traces or only metrics if only one provider is registered', async () => {
    const sdk = new OtelSdk();
    sdk.register();
    metrics.disable();
    const tracing = openTelemetry();
    tracing.onStart?.(new RuntimeStub());
    startRun(tracing).settled(settled());
    expect([sdk.names.length, (await sdk.points()).size]).toEqual([1, 0]);

    OtelSdk.unregister();
    metrics.setGlobalMeterProvider(sdk.meterProvider);
    const measuring = openTelemetry();
    measuring.onStart?.(new RuntimeStub());
    const run = startRun(measuring);
    expect(run.within(() => 'result')).toBe('result');
    expect(measuring.startPublish?.(publish)?.properties).toBe(message.properties);
    run.settled(settled());
    expect([sdk.names.length, (await sdk.points()).has('messaging.process.duration')]).toEqual([1, true]);
  });

  it('accepts explicit providers and a propagator instead of the global ones', () => {
    const { tracerProvider, meterProvider, propagator, spans } = new OtelSdk();
    const telemetry = openTelemetry({ tracerProvider, meterProvider, propagator });
    telemetry.onStart?.(new RuntimeStub());
    startRun(telemetry).settled(settled());

    expect(spans[0]?.links).toHaveLength(1);
  });

  it('warns about a missing propagator or context manager', () => {
    new OtelSdk().register();
    propagation.disable();
    context.disable();
    const runtime = new RuntimeStub();
    openTelemetry().onStart?.(runtime);

    expect(runtime.lines.map(({ message: line }) => line.replace(/,.*/, ''))).toEqual([
      'no OpenTelemetry propagator is registered',
      'no OpenTelemetry context manager is registered',
    ]);
  });

  it('does not warn if the SDK only traces', () => {
    new OtelSdk().register();
    metrics.disable();
    const runtime = new RuntimeStub();
    openTelemetry().onStart?.(runtime);

    expect(runtime.lines).toEqual([]);
  });

  it('exports no span for its startup check', () => {
    const sdk = new OtelSdk();
    sdk.register();
    openTelemetry().onStart?.(new RuntimeStub());

    expect([sdk.started, sdk.spans]).toEqual([0, []]);
  });
});

describe('openTelemetry with metrics but no traces', () => {
  function linesAtStart(): string[] {
    const runtime = new RuntimeStub();
    openTelemetry({ meterProvider: new OtelSdk().meterProvider }).onStart?.(runtime);
    return runtime.lines.map(({ level, message: line }) => `${level}: ${line}`);
  }

  it('warns if the tracing SDK registered itself with an older copy of the API', () => {
    // All copies of the API share this object, and a copy ignores it if it has an older version.
    vi.stubGlobal(Symbol.for('opentelemetry.js.api.1'), { version: '1.8.0', trace: new OtelSdk().tracerProvider });
    onTestFinished(() => void vi.unstubAllGlobals());

    expect(linesAtStart()).toEqual([expect.stringMatching(/^warn: .*nothing is traced.*npm ls @opentelemetry\/api/)]);
  });

  it('does not warn if no tracing SDK is registered, or if its tracer is turned off', () => {
    const withoutSdk = linesAtStart();
    const noop = { startSpan: (_name, _options, parent) => trace.getSpan(parent!)! } as Tracer;
    trace.setGlobalTracerProvider({ getTracer: () => noop });

    expect([withoutSdk, linesAtStart()]).toEqual([[], []]);
  });
});

describe('one openTelemetry() plugin shared by two runtimes', () => {
  it('logs an error, and keeps working until both have closed', () => {
    new OtelSdk().register();
    const telemetry = openTelemetry();
    const second = new RuntimeStub();
    telemetry.onStart?.(new RuntimeStub());
    telemetry.onStart?.(second);
    telemetry.onClose?.();

    expect(second.lines.map(({ level }) => level)).toEqual(['error']);
    expect(observed(telemetry)).toEqual([true, true, true]);
    telemetry.onClose?.();
    expect(observed(telemetry)).toEqual([false, false, false]);
  });
});

describe('openTelemetry options', () => {
  it('that are invalid are all reported in one error', () => {
    const wrong = {
      traceMode: 'child',
      semconv: '1.43',
      settleSpans: true,
      acknowledgeDuration: 1,
      payloadSize: 'yes',
      maxHandlers: 0,
      serverAddress: '',
      serverPort: -1,
      redact: 'x',
      tracerProvider: {},
      meterProvider: 5,
      propagator: {},
      maxHandler: 5,
    } as unknown as OpenTelemetryOptions;
    let problems: readonly string[] = [];
    try {
      openTelemetry(wrong);
    } catch (error) {
      problems = (error as ConfigurationError).problems;
    }

    expect(problems).toHaveLength(13);
    expect(problems.join('\n')).toContain('unknown option "maxHandler", did you mean "maxHandlers"?');
    expect(problems.join('\n')).toContain('"traceMode" must be one of parent, link, got "child"');
  });

  it.each([
    [{ serverPort: 6650 }, /"serverPort" requires "serverAddress"/],
    [{ serverAddress: 'a', serverPort: 65_536 }, /"serverPort" must be an integer from 1 to 65535, got 65536/],
    [null, /"options" must be an object/],
  ])('such as %j are rejected', (options, reason) => {
    expect(() => openTelemetry(options as OpenTelemetryOptions)).toThrow(reason);
  });

  it('that are misspelt or invalid fail to compile', () => {
    // @ts-expect-error -- a misspelt option
    expect(() => openTelemetry({ maxHandler: 5 })).toThrow('did you mean "maxHandlers"');
    // @ts-expect-error -- a value that is none of them
    expect(() => openTelemetry({ traceMode: 'child' })).toThrow('"traceMode" must be one of parent, link');
  });

  it('set to undefined are treated as absent', () => {
    expect(() => openTelemetry({ traceMode: undefined, maxHandlers: undefined })).not.toThrow();
  });
});
