// Assertions for workflow store cases, independent of any test framework.

export function expectThat(holds: boolean, what: string): void {
  if (!holds) throw new Error(`expected that ${what}`);
}

/** Fields that are undefined count as absent. */
export function expectEqual(got: unknown, expected: unknown): void {
  if (canonicalJson(got) === canonicalJson(expected)) return;
  throw new Error(`expected ${JSON.stringify(expected)}, got ${JSON.stringify(got)}`);
}

export async function expectRejectedWithCode(code: string, call: Promise<unknown>): Promise<void> {
  const error: unknown = await call.then(
    (value) => ({ code: `the result ${JSON.stringify(value)}` }),
    (thrown: unknown) => thrown,
  );
  const got = (error as { readonly code?: unknown } | null)?.code;
  if (got !== code) throw new Error(`expected a rejection with ${code}, got ${String(got)}`);
}

/** Serializes to JSON with sorted object keys. */
function canonicalJson(value: unknown): string | undefined {
  return JSON.stringify(value, (_, part: unknown) =>
    typeof part === 'object' && part !== null && !Array.isArray(part)
      ? Object.fromEntries(Object.entries(part).sort(([a], [b]) => (a < b ? -1 : 1)))
      : part,
  );
}
