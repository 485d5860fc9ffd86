// Names a part of a value in a message. Senders choose the names and the depth, so a path has a limit.

const MAX_PATH_LENGTH = 200;

/** Returns a path such as `lines.price`. Only the start of a long `parent` is kept. */
export function fieldPath(parent: string, name: string): string {
  return parent === '' ? name : `${parent.slice(0, MAX_PATH_LENGTH)}.${name}`;
}

/** Returns the path that the items of a list share, such as `lines[]`. */
export function itemPathOf(list: string): string {
  return list.length < MAX_PATH_LENGTH ? `${list}[]` : list;
}
