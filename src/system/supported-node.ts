// Recognises a Node that is too old. npm only warns about `engines`, and a missing function could fail much later.

/** Returns a message if Pulsework cannot run here. It tests a feature, because Deno and Bun report versions of their own. */
export function findNodeProblem(): string | undefined {
  if ('getOrInsertComputed' in Map.prototype) return undefined;
  return `Pulsework needs Node 26 or newer, but this is Node ${process.versions.node}; upgrade Node, also in each FROM line of a Dockerfile`;
}
