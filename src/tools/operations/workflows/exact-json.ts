// Reads the JSON that an operator gives to a workflow, as an input or as the payload of a signal.
import { fieldPath } from '../../../core/base/field-path.js';
import { parseIsoTime } from '../../../schemas/iso-time.js';
import { RawJsonNumber, identifiesDouble } from '../../../schemas/lossless-json-codec.js';
import { isLiteralOrInstance, mapValues } from '../../../schemas/record-values.js';
import { parseJsonInput } from '../json-input.js';

/**
 * An integer that a number would round becomes a bigint. The stored form of a Date is checked too.
 * @throws an error with the position or the path of the problem.
 */
export function parseExactJson(json: string): unknown {
  return toExactValue(parseJsonInput(json), '');
}

function toExactValue(value: unknown, path: string): unknown {
  const reject = (problem: string): never => {
    throw new TypeError(`${path || 'it'} ${problem}`);
  };
  if (typeof value === 'bigint') return isExactAsNumber(value) ? Number(value) : value;
  if (value instanceof RawJsonNumber) {
    return toExactNumber(value.text) ?? reject('would be rounded; write it as a string');
  }
  if (Array.isArray(value)) return value.map((item, index) => toExactValue(item, fieldPath(path, String(index))));
  if (!isLiteralOrInstance(value)) return value;
  if (value['$pulsework'] !== 'Date' || typeof value['value'] !== 'string') {
    return mapValues(value, (field, name) => toExactValue(field, fieldPath(path, name)));
  }
  const epochMs = parseIsoTime(value['value']);
  return Number.isNaN(epochMs) ? reject('is not a valid date in ISO 8601 form') : { ...value, value: epochMs };
}

function toExactNumber(text: string): number | bigint | undefined {
  if (identifiesDouble(text)) return Number(text);
  // Spreadsheets and data frames write whole numbers with a point.
  return /^-?\d+\.0+$/.test(text) ? BigInt(text.replace(/\..*/, '')) : undefined;
}

/** The number must have the same value, and also print with the same digits. */
function isExactAsNumber(integer: bigint): boolean {
  return String(Number(integer)) === String(integer) && BigInt(Number(integer)) === integer;
}
