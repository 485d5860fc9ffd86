// Options shared by producers and consumers: metadata properties and discovery intervals.
import { describeValue } from '../../../core/base/errors.js';
import { minutes, type OptionChecker } from '../../../core/base/options.js';
import type { KeyValue } from '../protocol/message-metadata.js';

/** Matches the Java client's autoUpdatePartitionsInterval and patternAutoDiscoveryPeriod. */
export const DEFAULT_DISCOVERY_INTERVAL_MS = minutes(1);
/** Polling faster would put needless load on the broker's metadata store. */
const MIN_DISCOVERY_INTERVAL_MS = 100;

/** An interval of at least 100 ms; 0 or false for never. */
export function checkDiscoveryInterval(name: string, value: unknown, check: OptionChecker): void {
  if (value !== false && value !== 0) check.durationMs(name, value, { minMs: MIN_DISCOVERY_INTERVAL_MS });
}

/** Validates producer or consumer metadata, which must be a string map. */
export function checkMetadataProperties(value: unknown, check: OptionChecker): void {
  if (value === undefined || !check.object('properties', value)) return;
  for (const [name, text] of Object.entries(value)) {
    if (typeof text === 'string') continue;
    check.problem(`"properties" values must be strings, got ${describeValue(text)} for ${JSON.stringify(name)}`);
  }
}

/** Converts metadata to the protocol's format. Returns undefined if it is empty. */
export function toMetadataKeyValues(properties: Readonly<Record<string, string>> | undefined): KeyValue[] | undefined {
  const list = Object.entries(properties ?? {}).map(([key, value]) => ({ key, value }));
  return list.length === 0 ? undefined : list;
}

/** Returns 0 if polling is disabled. */
export function resolveDiscoveryIntervalMs(value: number | false | undefined): number {
  return value === false ? 0 : (value ?? DEFAULT_DISCOVERY_INTERVAL_MS);
}
