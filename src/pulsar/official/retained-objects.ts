// Keeps open addon objects from being garbage collected. Collecting a client closes its consumers and producers, and
// collecting a consumer during `receive()` crashes the process. Objects are therefore retained until they are closed.

/** Reference counts, because two transports may share a client. */
const referenceCounts = new Map<object, number>();

export function preventGarbageCollection(object: object): void {
  referenceCounts.set(object, (referenceCounts.get(object) ?? 0) + 1);
}

export function allowGarbageCollection(object: object): void {
  const count = (referenceCounts.get(object) ?? 0) - 1;
  if (count > 0) referenceCounts.set(object, count);
  else referenceCounts.delete(object);
}

/** Keyed by module. Only tests use more than one. */
const firstClientByModule = new Map<object, object>();

/** The addon reads its log level from the process's first client, even after that client is closed. */
export function keepFirstClientAlive(module: object, client: () => object): void {
  if (!firstClientByModule.has(module)) firstClientByModule.set(module, client());
}
