// Chooses between the singular and the plural in messages.

export function pluralize(count: number, one: string, many = `${one}s`): string {
  return count === 1 ? one : many;
}

/** Such as `1 run` and `2,100 runs`. */
export function pluralizeCount(count: number, one: string, many?: string): string {
  return `${count.toLocaleString('en-US')} ${pluralize(count, one, many)}`;
}
