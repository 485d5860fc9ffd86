// Pulsar's date and time schemas, for `autoCodec`. A value that is out of JavaScript's range stays bytes.
import { asBuffer, fitsDate, toTimestamp } from './scalar-values.js';
import { schemaCodec, type SchemaCodec } from './schema-codec.js';

const NANOS = 1_000_000_000n;
const DAY_NANOS = 86_400n * NANOS;

interface Layout {
  readonly size: number;
  /** Returns nanoseconds since the epoch. */
  read(bytes: Buffer): bigint;
  write(bytes: Buffer, nanos: bigint): void;
  /** The text before and after the value that completes it to an ISO 8601 instant. Without it, the value is a Date. */
  readonly missing?: readonly [string, string];
}

const MILLISECONDS: Layout = {
  size: 8,
  read: (bytes) => bytes.readBigInt64BE() * 1_000_000n,
  write: (bytes, nanos) => bytes.writeBigInt64BE(divide(nanos, 1_000_000n)[0]),
};

/** Instants and local times are strings, because a Date would drop their nanoseconds or add a time zone. */
const LAYOUTS: Readonly<Record<string, Layout>> = {
  date: MILLISECONDS,
  time: MILLISECONDS,
  timestamp: MILLISECONDS,
  instant: {
    size: 12,
    missing: ['', ''],
    read: (bytes) => bytes.readBigInt64BE() * NANOS + BigInt(bytes.readInt32BE(8)),
    write(bytes, nanos) {
      const [seconds, rest] = divide(nanos, NANOS);
      bytes.writeInt32BE(Number(rest), bytes.writeBigInt64BE(seconds));
    },
  },
  'local-date': {
    size: 8,
    missing: ['', 'T00:00:00Z'],
    read: (bytes) => bytes.readBigInt64BE() * DAY_NANOS,
    write: (bytes, nanos) => bytes.writeBigInt64BE(nanos / DAY_NANOS),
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
    read: (bytes) => bytes.readBigInt64BE() * DAY_NANOS + bytes.readBigInt64BE(8),
    write(bytes, nanos) {
      const [days, rest] = divide(nanos, DAY_NANOS);
      bytes.writeBigInt64BE(rest, bytes.writeBigInt64BE(days));
    },
  },
};

export const TIME_CODECS: readonly SchemaCodec[] = Object.entries(LAYOUTS).map(([type, layout]) => {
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
        const epochMs = Number(divide(nanos, 1_000_000n)[0]);
        if (!fitsDate(epochMs)) return bytes;
        if (layout.missing === undefined) return new Date(epochMs);
        // Like Java, writes the fraction in groups of three digits.
        const fraction = `.${String(divide(nanos, NANOS)[1]).padStart(9, '0')}`.replace(/\.?(000)+$/, '');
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
function divide(value: bigint, unit: bigint): [bigint, bigint] {
  const rest = ((value % unit) + unit) % unit;
  return [(value - rest) / unit, rest];
}
