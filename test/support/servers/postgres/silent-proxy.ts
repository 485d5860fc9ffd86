// A TCP proxy to PostgreSQL whose connections can go silent: they carry no data, and neither side sees them close.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

interface Link {
  readonly client: Socket;
  readonly server: Socket | undefined;
  isSilent: boolean;
}

export class SilentProxy {
  /** New connections are accepted and never answered. */
  swallowsNew = false;
  /** Sees each chunk from a client as Latin-1 text, and may replace it. The chunk is forwarded even after `silence`. */
  onRequest: ((text: string) => string | undefined) | undefined;
  readonly #target: URL;
  readonly #server: Server;
  readonly #links: Set<Link> = new Set();

  private constructor(url: string) {
    this.#target = new URL(url);
    this.#server = createServer({ allowHalfOpen: true, noDelay: true }, (client) => this.#accept(client));
  }

  static async start(url: string): Promise<SilentProxy> {
    const proxy = new SilentProxy(url);
    await once(proxy.#server.listen(0, '127.0.0.1'), 'listening');
    return proxy;
  }

  get url(): string {
    return Object.assign(new URL(this.#target), { port: (this.#server.address() as AddressInfo).port }).href;
  }

  /** Silences the open connections. After a failover, the server no longer has their sessions. */
  silence({ endsSessions = false } = {}): void {
    for (const link of this.#links) {
      link.isSilent = true;
      if (endsSessions) link.server?.destroy();
    }
  }

  async close(): Promise<void> {
    for (const { client, server } of this.#links) for (const socket of [client, server]) socket?.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #accept(client: Socket): void {
    const { hostname: host, port } = this.#target;
    const server = this.swallowsNew ? undefined : connect({ host, port: Number(port || 5432), noDelay: true });
    const link: Link = { client, server, isSilent: this.swallowsNew };
    this.#links.add(link);
    client.on('data', (bytes: Buffer) => {
      if (link.isSilent) return;
      const replaced = this.onRequest?.(bytes.toString('latin1'));
      server?.write(replaced === undefined ? bytes : Buffer.from(replaced, 'latin1'));
    });
    server?.on('data', (bytes: Buffer) => link.isSilent || client.write(bytes));
    const end = (): void => {
      if (link.isSilent) return;
      this.#links.delete(link);
      client.end();
      server?.end();
    };
    for (const socket of [client, server]) socket?.on('end', end).on('error', end);
  }
}
