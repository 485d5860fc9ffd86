// Pulsar's date and time schemas, for `autoCodec`. A value that is out of JavaScript's range stays bytes.
import { isExactTime } from '../core/base/temporal.js';
import { asBuffer, isInDateRange, toTimestamp } from './scalar-values.js';
import { createSchemaCodec, type SchemaCodec } from './schema-codec.js';

const NANOS_PER_SECOND = 1_000_000_000n;
const NANOS_PER_DAY = 86_400n * NANOS_PER_SECOND;

interface TimeEncoding {
  readonly byteLength: number;
  /** Returns nanoseconds since the epoch. */
  readEpochNanos(bytes: Buffer): bigint;
  writeEpochNanos(bytes: Buffer, nanos: bigint): void;
  /** The text before and after the value that completes it to an ISO 8601 instant. Without it, the value is a Date. */
  readonly isoPrefixAndSuffix?: readonly [string, string];
}

const EPOCH_MILLIS_ENCODING: TimeEncoding = {
  byteLength: 8,
  readEpochNanos: (bytes) => bytes.readBigInt64BE() * 1_000_000n,
  writeEpochNanos: (bytes, nanos) => bytes.writeBigInt64BE(floorDivide(nanos, 1_000_000n)[0]),
};

/** Instants and local times are strings, because a Date would drop their nanoseconds or add a time zone. */
const TIME_ENCODINGS: Readonly<Record<string, TimeEncoding>> = {
  date: EPOCH_MILLIS_ENCODING,
  time: EPOCH_MILLIS_ENCODING,
  timestamp: EPOCH_MILLIS_ENCODING,
  instant: {
    byteLength: 12,
    isoPrefixAndSuffix: ['', ''],
    readEpochNanos: (bytes) => bytes.readBigInt64BE() * NANOS_PER_SECOND + BigInt(bytes.readInt32BE(8)),
    writeEpochNanos(bytes, nanos) {
      const [seconds, rest] = floorDivide(nanos, NANOS_PER_SECOND);
      bytes.writeInt32BE(Number(rest), bytes.writeBigInt64BE(seconds));
    },
  },
  'local-date': {
    byteLength: 8,
    isoPrefixAndSuffix: ['', 'T00:00:00Z'],
    readEpochNanos: (bytes) => bytes.readBigInt64BE() * NANOS_PER_DAY,
    writeEpochNanos: (bytes, nanos) => bytes.writeBigInt64BE(nanos / NANOS_PER_DAY),
  },
  'local-time': {
    byteLength: 8,
    isoPrefixAndSuffix: ['1970-01-01T', 'Z'],
    readEpochNanos: (bytes) => bytes.readBigInt64BE(),
    writeEpochNanos: (bytes, nanos) => bytes.writeBigInt64BE(nanos),
  },
  'local-date-time': {
    byteLength: 16,
    isoPrefixAndSuffix: ['', 'Z'],
    readEpochNanos: (bytes) => bytes.readBigInt64BE() * NANOS_PER_DAY + bytes.readBigInt64BE(8),
    writeEpochNanos(bytes, nanos) {
      const [days, rest] = floorDivide(nanos, NANOS_PER_DAY);
      bytes.writeBigInt64BE(rest, bytes.writeBigInt64BE(days));
    },
  },
};

export const TIME_CODECS: readonly SchemaCodec[] = Object.entries(TIME_ENCODINGS).map(([type, layout]) => {
  const [before, after] = layout.isoPrefixAndSuffix ?? ['', ''];
  return createSchemaCodec<unknown>(
    { type, definition: '' },
    {
      encode(value) {
        if (value instanceof Uint8Array) return value;
        const nanos = toNanos(typeof value === 'string' ? before + value + after : value);
        if (nanos === undefined) throw new TypeError(`this ${typeof value} is not a valid ${type}`);
        const bytes = Buffer.alloc(layout.byteLength);
        layout.writeEpochNanos(bytes, nanos);
        return bytes;
      },
      decode(bytes) {
        if (bytes.length !== layout.byteLength) {
          throw new RangeError(`expected ${layout.byteLength} bytes, got ${bytes.length}`);
        }
        const nanos = layout.readEpochNanos(asBuffer(bytes));
        const epochMs = Number(floorDivide(nanos, 1_000_000n)[0]);
        if (!isInDateRange(epochMs)) return bytes;
        if (layout.isoPrefixAndSuffix === undefined) return new Date(epochMs);
        // Like Java, writes the fraction in groups of three digits.
        const fraction = `.${String(floorDivide(nanos, NANOS_PER_SECOND)[1]).padStart(9, '0')}`.replace(
          /\.?(000)+$/,
          '',
        );
        const instant = new Date(epochMs).toISOString().replace(/\.\d+/, fraction);
        return instant.slice(before.length, instant.length - after.length);
      },
    },
  );
});

function toNanos(value: unknown): bigint | undefined {
  if (isExactTime(value)) return value.epochNanoseconds;
  const epochMs = toTimestamp(value);
  const belowMs = typeof value === 'string' ? (/\.\d{3}(\d{1,6})/.exec(value)?.[1] ?? '') : '';
  return epochMs === undefined ? undefined : epochMs * 1_000_000n + BigInt(belowMs.padEnd(6, '0'));
}

/** Rounds down, so that the remainder is never negative. */
function floorDivide(value: bigint, unit: bigint): [bigint, bigint] {
  const rest = ((value % unit) + unit) % unit;
  return [(value - rest) / unit, rest];
}
