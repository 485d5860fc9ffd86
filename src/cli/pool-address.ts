// Tells where a pool of `pg` connects, without connecting.
interface Address {
  readonly host?: string;
  readonly port?: number;
  readonly database?: string;
}

interface PoolWithSettings {
  readonly options?: object;
  readonly Client?: new (options: object) => Address;
}

/** Returns `host:port/database`, or undefined for another driver and for settings that `pg` rejects. */
export function addressOfPool({ Client, options }: PoolWithSettings): string | undefined {
  if (Client === undefined || options === undefined) return undefined;
  try {
    // A client resolves the URL and the PG* variables. A user's `stream` function could open a socket.
    const { host, port, database } = new Client({ ...options, stream: undefined });
    return host === undefined ? undefined : `${host}:${port}/${database}`;
  } catch {
    // The first query reports the settings.
    return undefined;
  }
}
