// Finds the values in a payload that JSON does not preserve.

export interface LossyJsonConversion {
  /** Property names and array indexes, from the payload to the value. */
  readonly path: (string | number)[];
  /** Completes a sentence that starts with the field, and gives the fix. */
  readonly problem: string;
  /** Whether the content is dropped instead of converted. */
  readonly dropsContent: boolean;
}

/** Runs for every JSON message. The value must have been encoded already, which rules out cycles. */
export function findLossyConversions(value: unknown): LossyJsonConversion[] | undefined {
  if (typeof value === 'number') {
    return Number.isFinite(value)
      ? undefined
      : singleLossyConversion(`is ${value}, which JSON stores as null; send null or a string`);
  }
  if (typeof value !== 'object' || value === null) return undefined;
  const own = findOwnLossyConversion(value);
  if (own !== undefined) return own;
  let changes: LossyJsonConversion[] | undefined;
  for (const key of Array.isArray(value) ? value.keys() : Object.keys(value)) {
    const inner = findLossyConversions((value as Record<string, unknown>)[key]);
    if (inner === undefined) continue;
    for (const one of inner) {
      one.path.unshift(key);
      (changes ??= []).push(one);
    }
  }
  return changes;
}

function findOwnLossyConversion(value: object): LossyJsonConversion[] | undefined {
  const hasToJson = typeof (value as { toJSON?: unknown }).toJSON === 'function';
  if (!hasToJson && (value.constructor === Object || Array.isArray(value))) return undefined;
  // Unlike `instanceof`, the tag also identifies objects from another realm, as under Jest.
  const kind = Object.prototype.toString.call(value).slice(8, -1);
  if (kind === 'Date') {
    return singleLossyConversion(
      'is a Date, which JSON stores as a string; send a string, or parse it as z.coerce.date() does',
    );
  }
  if (ArrayBuffer.isView(value)) {
    return singleLossyConversion('is binary, which JSON stores as an object; send a base64 string');
  }
  if (hasToJson) return singleLossyConversion('is stored as the result of its toJSON(); validate that form instead');
  if (kind !== 'Set' && kind !== 'Map') return undefined;
  const fix = kind === 'Set' ? 'an array' : 'a plain object';
  return singleLossyConversion(`is a ${kind}, which JSON stores as {}; send ${fix}`, (value as Set<unknown>).size > 0);
}

function singleLossyConversion(problem: string, isLost = false): LossyJsonConversion[] {
  return [{ path: [], problem, dropsContent: isLost }];
}

export function describeConversion({ path, problem }: LossyJsonConversion): string {
  return `${['payload', ...path].join('.')} ${problem}`;
}
