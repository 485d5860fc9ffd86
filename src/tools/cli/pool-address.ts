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

/** `pg` takes most of a malformed connection string, such as one in quotes, for the name of the database. */
const CONNECTION_STRING_SYNTAX = /[@=:/]/;

/** Returns `host:port/database`, or undefined for another driver and for malformed settings. */
export function addressOfPool({ Client, options }: PoolWithSettings): string | undefined {
  if (Client === undefined || options === undefined) return undefined;
  try {
    // A client resolves the URL and the PG* variables. A user's `stream` function could open a socket.
    const { host, port, database } = new Client({ ...options, stream: undefined });
    if (host === undefined || CONNECTION_STRING_SYNTAX.test(database ?? '')) return undefined;
    return `${host}:${port}/${database}`;
  } catch {
    // The first query reports the settings.
    return undefined;
  }
}
