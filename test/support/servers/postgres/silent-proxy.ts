// A TCP proxy to PostgreSQL whose connections can go silent: they carry no data, and neither side sees them close.
import { once } from 'node:events';
import { connect, createServer, type AddressInfo, type Server, type Socket } from 'node:net';

interface Link {
  readonly client: Socket;
  readonly server: Socket | undefined;
  isSilent: boolean;
  /** Whether the session is idle outside a transaction. */
  isIdle: boolean;
  isDemoted: boolean;
  /** The client's requests while the proxy runs a statement of its own. */
  held: Buffer[] | undefined;
}

const READY_AND_IDLE = 'Z\0\0\0\x05I';
const SET_READ_ONLY = 'SET default_transaction_read_only = on\0';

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
      else link.server?.pause();
    }
  }

  /** Makes the open sessions read-only after their current transaction, as on a primary that became a standby. */
  demote(): void {
    for (const link of this.#links) link.isDemoted = true;
  }

  async close(): Promise<void> {
    for (const { client, server } of this.#links) for (const socket of [client, server]) socket?.destroy();
    await new Promise((resolve) => this.#server.close(resolve));
  }

  #accept(client: Socket): void {
    const { hostname: host, port } = this.#target;
    const server = this.swallowsNew ? undefined : connect({ host, port: Number(port || 5432), noDelay: true });
    const link: Link = { client, server, isSilent: this.swallowsNew, isIdle: false, isDemoted: false, held: undefined };
    this.#links.add(link);
    client.on('data', (bytes: Buffer) => {
      if (link.isSilent) return;
      const replaced = this.onRequest?.(bytes.toString('latin1'));
      const request = replaced === undefined ? bytes : Buffer.from(replaced, 'latin1');
      if (link.isDemoted && link.isIdle) {
        Object.assign(link, { isDemoted: false, held: [] });
        server?.write(`Q\0\0\0${String.fromCharCode(4 + SET_READ_ONLY.length)}${SET_READ_ONLY}`);
      }
      link.isIdle = false;
      if (link.held === undefined) server?.write(request);
      else link.held.push(request);
    });
    server?.on('data', (bytes: Buffer) => {
      if (link.isSilent) return;
      const isReady = bytes.subarray(-READY_AND_IDLE.length).toString('latin1') === READY_AND_IDLE;
      if (link.held === undefined) {
        link.isIdle ||= isReady;
        client.write(bytes);
      } else if (isReady) {
        server.write(Buffer.concat(link.held));
        link.held = undefined;
      }
    });
    const end = (): void => {
      if (link.isSilent) return;
      this.#links.delete(link);
      client.end();
      server?.end();
    };
    for (const socket of [client, server]) socket?.on('end', end).on('error', end);
  }
}
