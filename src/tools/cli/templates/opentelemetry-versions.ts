// Chooses between the two lines of OpenTelemetry's packages. npm rejects a project that mixes them.
import type { Template } from './template.js';

/**
 * The last versions that accept `@opentelemetry/api` 1.9. Packages of SDK 2, such as `@opentelemetry/sdk-node` 0.223,
 * have a peer range that ends below API 1.10. In a project with one of them, SDK 3 fails "npm install" with ERESOLVE.
 */
const SDK_2: Template['dependencies'] = {
  '@opentelemetry/api': '1.9.1',
  '@opentelemetry/context-async-hooks': '2.12.2',
  '@opentelemetry/core': '2.12.2',
  '@opentelemetry/exporter-prometheus': '0.223.3',
  '@opentelemetry/exporter-trace-otlp-http': '0.223.3',
  '@opentelemetry/resources': '2.12.2',
  '@opentelemetry/sdk-metrics': '2.12.2',
  '@opentelemetry/sdk-trace': '2.12.2',
};

export interface OpenTelemetryHost {
  /** The version or range of `@opentelemetry/api` that the project already has. */
  readonly apiVersion: string | undefined;
  /** They may need API 1.9 although it cannot be seen, as in a workspace or before an install. */
  readonly hasOtherPackages: boolean;
}

/** The templates name SDK 3, which needs API 1.10. A project that already has the API keeps its line. */
export function withCompatibleOpenTelemetry(
  dependencies: Template['dependencies'],
  { apiVersion, hasOtherPackages }: OpenTelemetryHost,
): Template['dependencies'] {
  const needsSdk2 = apiVersion === undefined ? hasOtherPackages : isBefore(apiVersion, 1, 10);
  if (!needsSdk2) return dependencies;
  return Object.fromEntries(Object.entries(dependencies).map(([name, version]) => [name, SDK_2[name] ?? version]));
}

/** Compares the lowest version of a range. A text without numbers, such as "latest", is before no version. */
function isBefore(version: string, major: number, minor: number): boolean {
  const [ownMajor = Infinity, ownMinor = 0] = version.match(/\d+/g)?.map(Number) ?? [];
  return ownMajor < major || (ownMajor === major && ownMinor < minor);
}
