// The tracing SDKs: how to install each, confine it to a mock collector, and read what it sends.
import { createRequire } from 'node:module';
import { join } from 'node:path';

export interface Span {
  /** In hexadecimal. Datadog sends only the lower half. */
  readonly traceId: string;
  readonly name: string;
}

export interface ErrorEvent {
  readonly traceId: string | undefined;
  readonly user: string | undefined;
  readonly message: string;
}

export interface Received {
  readonly spans: readonly Span[];
  readonly errors?: readonly ErrorEvent[];
}

export interface Stack {
  /** Exact versions, because a new one may add traffic that `env` does not turn off. */
  readonly packages: readonly string[];
  /** The version of `@opentelemetry/api`. @default '1.10' */
  readonly api?: string;
  /** Installed packages to delete. */
  readonly without?: readonly string[];
  /** The file name in the first line of the guide's sample. */
  readonly sample: string;
  /** Adds the settings that have no environment variable. */
  confine?(sample: string): string;
  env(collectorUrl: string): Record<string, string>;
  /** The only path that the SDK may call. */
  readonly path: string;
  readonly reportsErrors?: true;
  decode(body: Buffer, folder: string): Received;
}

/** An SDK must not start without its confinement. */
function insertBefore(anchor: string, addition: string, sample: string): string {
  if (!sample.includes(anchor)) throw new Error(`the guide's sample no longer contains "${anchor}"`);
  return sample.replace(anchor, addition + anchor);
}

interface OtlpRequest {
  readonly resourceSpans: readonly { readonly scopeSpans: readonly { readonly spans: readonly Span[] }[] }[];
}

const otel: Stack = {
  packages: ['@opentelemetry/auto-instrumentations-node@0.85.0', '@opentelemetry/sdk-node@0.303.0'],
  sample: 'otel.mjs',
  env: (url) => ({
    OTEL_EXPORTER_OTLP_ENDPOINT: url,
    OTEL_EXPORTER_OTLP_PROTOCOL: 'http/json',
    OTEL_NODE_RESOURCE_DETECTORS: 'none',
    OTEL_METRICS_EXPORTER: 'none',
    OTEL_LOGS_EXPORTER: 'none',
  }),
  path: '/v1/traces',
  decode(body) {
    const { resourceSpans } = JSON.parse(body.toString()) as OtlpRequest;
    return { spans: resourceSpans.flatMap(({ scopeSpans }) => scopeSpans).flatMap(({ spans }) => spans) };
  },
};

/** A line of an envelope: an error, a transaction with its spans (Sentry 10), or streamed spans (Sentry 11). */
interface SentryItem {
  readonly exception?: { readonly values: readonly { readonly value: string }[] };
  readonly user?: { readonly id?: string };
  readonly contexts?: { readonly trace?: { readonly trace_id: string } };
  readonly transaction?: string;
  readonly spans?: readonly { readonly trace_id: string; readonly description: string }[];
  readonly items?: readonly { readonly trace_id: string; readonly name: string }[];
}

const SENTRY_CONFINEMENT = `  sendClientReports: false,
  spotlight: false,
  defaultIntegrations: Sentry.getDefaultIntegrations({ tracesSampleRate: 1 }).filter(
    ({ name }) => !['Context', 'AwsLambdaWeb', 'ProcessSession'].includes(name),
  ),
`;

function sentry(version: string): Stack {
  return {
    packages: [`@sentry/node@${version}`],
    sample: 'sentry.mjs',
    confine: (sample) => insertBefore('  tracesSampleRate:', SENTRY_CONFINEMENT, sample),
    env: (url) => ({ SENTRY_DSN: `${url.replace('//', '//key@')}/1` }),
    path: '/api/1/envelope/',
    reportsErrors: true,
    decode(body) {
      const spans: Span[] = [];
      const errors: ErrorEvent[] = [];
      for (const line of body.toString().trim().split('\n')) {
        const { exception, user, contexts, transaction, ...item } = JSON.parse(line) as SentryItem;
        const traceId = contexts?.trace?.trace_id;
        if (exception) errors.push({ traceId, user: user?.id, message: exception.values.at(-1)?.value ?? '' });
        else if (traceId !== undefined && transaction !== undefined) spans.push({ traceId, name: transaction });
        for (const span of item.spans ?? []) spans.push({ traceId: span.trace_id, name: span.description });
        for (const span of item.items ?? []) spans.push({ traceId: span.trace_id, name: span.name });
      }
      return { spans, errors };
    },
  };
}

interface MessagePack {
  decode(body: Buffer, options: object): { readonly trace_id: bigint; readonly resource: string }[][];
}

/** The DogStatsD client reports on itself every 10 s, and has no setting. This replaces it with the SDK's own no-op. */
const DATADOG_CONFINEMENT = `import dogstatsd from 'dd-trace/packages/dd-trace/src/dogstatsd.js';
import NoopClient from 'dd-trace/packages/dd-trace/src/noop/dogstatsd.js';
dogstatsd.CustomMetrics = NoopClient;
`;

const datadog = (version: string): Stack => ({
  packages: [`dd-trace@${version}`, '@msgpack/msgpack@3'],
  // Native crash tracking and process discovery. The latter has no setting.
  without: ['@datadog/libdatadog', '@datadog/libdatadog-extras'],
  sample: 'datadog.mjs',
  confine: (sample) => insertBefore('tracer.init(', DATADOG_CONFINEMENT, sample),
  env: (url) => ({
    DD_TRACE_AGENT_URL: url,
    DD_DOGSTATSD_HOST: '127.0.0.1',
    DD_DOGSTATSD_PORT: new URL(url).port,
    DD_INSTRUMENTATION_TELEMETRY_ENABLED: 'false',
    DD_REMOTE_CONFIGURATION_ENABLED: 'false',
    DD_CRASHTRACKING_ENABLED: 'false',
    DD_FEATURE_FLAGS_ENABLED: 'false',
    DD_RUNTIME_METRICS_ENABLED: 'false',
    DD_TRACE_GIT_METADATA_ENABLED: 'false',
    DD_TRACE_STARTUP_LOGS: 'false',
  }),
  path: '/v0.4/traces',
  decode(body, folder) {
    const messagePack = createRequire(join(folder, 'package.json'))('@msgpack/msgpack') as MessagePack;
    const spans = messagePack.decode(body, { useBigInt64: true }).flat();
    return {
      spans: spans.map((span) => ({ traceId: span.trace_id.toString(16).padStart(16, '0'), name: span.resource })),
    };
  },
});

export const STACKS: Readonly<Record<string, Stack>> = {
  otel,
  // `init` gives SDK 2 to a project whose packages need API 1.9.
  'otel-2': {
    ...otel,
    packages: ['@opentelemetry/auto-instrumentations-node@0.81.2', '@opentelemetry/sdk-node@0.223.3'],
    api: '1.9',
  },
  sentry: sentry('11.31.0'),
  // The guide's plugin promises Sentry 10 too, which accepts no API above 1.9.
  'sentry-10': { ...sentry('10.78.2'), api: '1.9' },
  // The latest release accepts no API above 1.9, but the latest of version 5 does.
  datadog: { ...datadog('6.24.0'), api: '1.9' },
  'datadog-5': datadog('5.143.0'),
};
