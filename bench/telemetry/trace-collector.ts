// Exports spans as a project from `pulsework init` does: in batches, over OTLP. The collector runs in the parent
// process, and discards what it receives.
import { once } from 'node:events';
import { createServer } from 'node:http';
import type { AddressInfo } from 'node:net';
import type { SpanExporter } from '@opentelemetry/sdk-trace';
import { requiredVariable } from '../wire/wire-broker.js';
import { registerTracing } from './telemetry-sdk.js';

const COLLECTOR_URL = 'PULSEWORK_BENCH_COLLECTOR_URL';

let exportedSpans = 0;

/** Starts a collector that lasts as long as this process. */
export async function prepareCollector(): Promise<void> {
  if (process.env[COLLECTOR_URL] !== undefined) return;
  const server = createServer((request, response) => request.resume().on('end', () => response.end('{}')));
  await once(server.listen(0, '127.0.0.1').unref(), 'listening');
  process.env[COLLECTOR_URL] = `http://127.0.0.1:${(server.address() as AddressInfo).port}/v1/traces`;
}

/** Samples and exports every span of this process. A failed export ends the process. */
export async function registerExportedTracing(): Promise<void> {
  const { OTLPTraceExporter } = await import('@opentelemetry/exporter-trace-otlp-http');
  const otlp = new OTLPTraceExporter({ url: requiredVariable(COLLECTOR_URL) });
  const counting: SpanExporter = {
    export: (spans, done) =>
      otlp.export(spans, (result) => {
        if (result.error !== undefined) {
          console.error('the collector did not accept the spans:', result.error);
          process.exit(1);
        }
        exportedSpans += spans.length;
        done(result);
      }),
    shutdown: () => otlp.shutdown(),
  };
  registerTracing(1, counting);
}

/** The SDK drops spans while its queue is full, and a dropped span costs less than an exported one. */
export function countExportedSpans(): number {
  return exportedSpans;
}
