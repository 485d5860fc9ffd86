// Ids and expected effects for a group of orders or messages.

/** `numbered('A', 2)` is `['A-1', 'A-2']`. */
export function numbered(name: string, count: number): string[] {
  return Array.from({ length: count }, (_, index) => `${name}-${index + 1}`);
}

/** The same effects for each id, as `Site.expectEffects` takes them. */
export function each(ids: readonly string[], effects: readonly string[]): Record<string, readonly string[]> {
  return Object.fromEntries(ids.map((id) => [id, effects]));
}
