// Lets the global set-ups of several Vitest projects share one server or one build.

interface Resource {
  readonly release: () => Promise<void>;
}

/** Each project loads its own copy of this module, so the resources are kept in a global. */
const holder = globalThis as { pulseworkTestResources?: Map<string, Promise<Resource>> };

/** The first caller starts the resource, and only its `release` ends it. Vitest tears all projects down together. */
export async function oncePerRun<T extends Resource>(name: string, start: () => Promise<T>): Promise<T> {
  const resources = (holder.pulseworkTestResources ??= new Map<string, Promise<Resource>>());
  const shared = resources.get(name) as Promise<T> | undefined;
  if (shared !== undefined) return { ...(await shared), release: () => Promise.resolve() };
  const starting = start();
  resources.set(name, starting);
  const resource = await starting;
  return { ...resource, release: () => (resources.delete(name), resource.release()) };
}
