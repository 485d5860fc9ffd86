// Pulsar's date and time schemas, for `autoCodec`. A value that is out of JavaScript's range stays bytes.
import { asBuffer, fitsDate, toTimestamp } from './scalar-values.js';
import { schemaCodec, type SchemaCodec } from './schema-codec.js';

const NANOS_PER_SECOND = 1_000_000_000n;
const NANOS_PER_DAY = 86_400n * NANOS_PER_SECOND;

interface TimeEncoding {
  readonly size: number;
  /** Returns nanoseconds since the epoch. */
  read(bytes: Buffer): bigint;
  write(bytes: Buffer, nanos: bigint): void;
  /** The text before and after the value that completes it to an ISO 8601 instant. Without it, the value is a Date. */
  readonly missing?: readonly [string, string];
}

const EPOCH_MILLIS_ENCODING: TimeEncoding = {
  size: 8,
  read: (bytes) => bytes.readBigInt64BE() * 1_000_000n,
  write: (bytes, nanos) => bytes.writeBigInt64BE(floorDivide(nanos, 1_000_000n)[0]),
};

/** Instants and local times are strings, because a Date would drop their nanoseconds or add a time zone. */
const TIME_ENCODINGS: Readonly<Record<string, TimeEncoding>> = {
  date: EPOCH_MILLIS_ENCODING,
  time: EPOCH_MILLIS_ENCODING,
  timestamp: EPOCH_MILLIS_ENCODING,
  instant: {
    size: 12,
    missing: ['', ''],
    read: (bytes) => bytes.readBigInt64BE() * NANOS_PER_SECOND + BigInt(bytes.readInt32BE(8)),
    write(bytes, nanos) {
      const [seconds, rest] = floorDivide(nanos, NANOS_PER_SECOND);
      bytes.writeInt32BE(Number(rest), bytes.writeBigInt64BE(seconds));
    },
  },
  'local-date': {
    size: 8,
    missing: ['', 'T00:00:00Z'],
    read: (bytes) => bytes.readBigInt64BE() * NANOS_PER_DAY,
    write: (bytes, nanos) => bytes.writeBigInt64BE(nanos / NANOS_PER_DAY),
  },
  'local-time': {
    size: 8,
    missing: ['1970-01-01T', 'Z'],
    read: (bytes) => bytes.readBigInt64BE(),
    write: (bytes, nanos) => bytes.writeBigInt64BE(nanos),
  },
  'local-date-time': {
    size: 16,
    missing: ['', 'Z'],
    read: (bytes) => bytes.readBigInt64BE() * NANOS_PER_DAY + bytes.readBigInt64BE(8),
    write(bytes, nanos) {
      const [days, rest] = floorDivide(nanos, NANOS_PER_DAY);
      bytes.writeBigInt64BE(rest, bytes.writeBigInt64BE(days));
    },
  },
};

export const TIME_CODECS: readonly SchemaCodec[] = Object.entries(TIME_ENCODINGS).map(([type, layout]) => {
  const [before, after] = layout.missing ?? ['', ''];
  return schemaCodec<unknown>(
    { type, definition: '' },
    {
      encode(value) {
        if (value instanceof Uint8Array) return value;
        const nanos = toNanos(typeof value === 'string' ? before + value + after : value);
        if (nanos === undefined) throw new TypeError(`this ${typeof value} is not a valid ${type}`);
        const bytes = Buffer.alloc(layout.size);
        layout.write(bytes, nanos);
        return bytes;
      },
      decode(bytes) {
        if (bytes.length !== layout.size) throw new RangeError(`expected ${layout.size} bytes, got ${bytes.length}`);
        const nanos = layout.read(asBuffer(bytes));
        const epochMs = Number(floorDivide(nanos, 1_000_000n)[0]);
        if (!fitsDate(epochMs)) return bytes;
        if (layout.missing === undefined) return new Date(epochMs);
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
  const epochMs = toTimestamp(value);
  const belowMs = typeof value === 'string' ? (/\.\d{3}(\d{1,6})/.exec(value)?.[1] ?? '') : '';
  return epochMs === undefined ? undefined : epochMs * 1_000_000n + BigInt(belowMs.padEnd(6, '0'));
}

/** Rounds down, so that the remainder is never negative. */
function floorDivide(value: bigint, unit: bigint): [bigint, bigint] {
  const rest = ((value % unit) + unit) % unit;
  return [(value - rest) / unit, rest];
}
