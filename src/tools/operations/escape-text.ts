// Makes text safe to print on one line of a terminal.

/** Control characters, line separators and the marks that reorder text. */
const UNSAFE_CHARACTERS = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/gu;

/** Escapes as JSON does, so escaped JSON text keeps its value. */
export function escapeText(text: string): string {
  return text.replace(UNSAFE_CHARACTERS, (found) =>
    found === '\n' ? '\\n' : `\\u${found.charCodeAt(0).toString(16).padStart(4, '0')}`,
  );
}
