// Service URLs: `pulsar://host[:port][,host[:port]…]` and `pulsar+ssl://…`.

export interface HostPort {
  readonly host: string;
  readonly port: number;
}

export interface ServiceUrl {
  readonly tls: boolean;
  /** The hosts speak HTTP and only tell where the brokers are. */
  readonly http?: true;
  /** At least one. */
  readonly hosts: readonly HostPort[];
}

export const PLAIN_PORT = 6650;
export const TLS_PORT = 6651;

/** Returns the parsed URL, or a description of the problem. */
export function parseServiceUrl(url: unknown): ServiceUrl | string {
  const match = typeof url === 'string' ? /^(pulsar|pulsar\+ssl):\/\/([^/?#@]+)\/?$/.exec(url) : null;
  if (match === null) return 'must look like "pulsar://host:6650" or "pulsar+ssl://host:6651"';
  const tls = match[1] === 'pulsar+ssl';
  const hosts = (match[2] ?? '').split(',').map((text) => parseHost(text.trim(), tls ? TLS_PORT : PLAIN_PORT));
  if (hosts.some((host) => host === undefined)) return 'has an invalid host or port';
  return { tls, hosts: hosts as HostPort[] };
}

/** Like `parseServiceUrl`, but also accepts `http://` and `https://`. */
export function parsePulsarOrHttpUrl(url: unknown): ServiceUrl | string {
  const match = typeof url === 'string' ? /^(https?):\/\/([^/?#@]+)\/?$/.exec(url) : null;
  if (match === null) return parseServiceUrl(url);
  const tls = match[1] === 'https';
  const hosts = (match[2] ?? '').split(',').map((text) => parseHost(text.trim(), tls ? 443 : 80));
  if (!hosts.every((host) => host !== undefined)) return 'has an invalid host or port';
  if (hosts.some(({ port }) => port === PLAIN_PORT || port === TLS_PORT)) {
    return 'must look like "pulsar://host:6650" or "pulsar+ssl://host:6651" when it names the binary port';
  }
  return { tls, http: true, hosts };
}

/** Picks the plain or TLS address that a broker advertised. Returns undefined if it is missing or invalid. */
export function advertisedHost(
  urls: { readonly plain?: string | undefined; readonly tls?: string | undefined },
  tls: boolean,
): HostPort | undefined {
  const parsed = parseServiceUrl(tls ? urls.tls : urls.plain);
  return typeof parsed === 'string' || parsed.tls !== tls ? undefined : parsed.hosts[0];
}

export function formatHostPort({ host, port }: HostPort): string {
  return host.includes(':') ? `[${host}]:${port}` : `${host}:${port}`;
}

function parseHost(text: string, defaultPort: number): HostPort | undefined {
  const match = /^(?:\[([0-9a-fA-F:.]+)\]|([^:\s[\]]+))(?::(\d+))?$/.exec(text);
  if (match === null) return undefined;
  const port = match[3] === undefined ? defaultPort : Number(match[3]);
  const host = match[1] ?? match[2];
  return host === undefined || port < 1 || port > 65_535 ? undefined : { host, port };
}
