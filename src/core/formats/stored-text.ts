// Escapes strings so that any database stores and compares them correctly.

/** Some databases truncate at NUL, and UTF-8 cannot encode lone surrogates. */
const UNSTORABLE_CHARACTERS = /\0|[\ud800-\udfff]/u;

/** JSON-quotes unsafe strings and strings that start with a quote. Distinct inputs stay distinct. */
export function toStorableText(text: string): string {
  return UNSTORABLE_CHARACTERS.test(text) || text.startsWith('"') ? JSON.stringify(text) : text;
}

export function fromStorableText(text: string): string {
  return text.startsWith('"') ? (JSON.parse(text) as string) : text;
}
