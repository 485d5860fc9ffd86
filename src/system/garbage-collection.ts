// Forces garbage collection, for native resources that only a finalizer releases.

/** Finalizers run between the rounds. @throws if Node was built or started without the inspector. */
export async function collectGarbage(rounds: number): Promise<void> {
  // An in-process session opens no port and needs no command line flag.
  const { Session } = await import('node:inspector/promises');
  const session = new Session();
  session.connect();
  for (let i = 0; i < rounds; i++) {
    await session.post('HeapProfiler.collectGarbage');
    await new Promise((resolve) => setImmediate(resolve));
  }
  session.disconnect();
}
