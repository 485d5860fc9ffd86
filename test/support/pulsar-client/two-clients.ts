// Starts workers on the official client with the built-in client as `readers`, each test in a namespace of its own.
import { randomUUID } from 'node:crypto';
import { Runtime, type RuntimeOptions } from 'pulsework';
import { pulsar, type PulsarTransport } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { closedAfterTest } from '../closed-after-test.js';
import { test as base } from './addon-test.js';
import { SILENT } from './message-kit.js';

/** Each client connects to the shared broker, unless it has an address here. */
export interface Addresses {
  readonly official?: string;
  readonly builtIn?: string;
}

export interface TwoClients {
  readonly namespace: string;
  readonly newTransport: (addresses?: Addresses) => PulsarTransport;
  readonly startWorker: (options: Partial<RuntimeOptions>, addresses?: Addresses) => Promise<Runtime>;
  /** A built-in client that is independent of the workers, as the commands have. */
  readonly newOperatorTransport: () => ReturnType<typeof wire>;
}

export const test = base.extend<{ readonly twoClients: TwoClients }>({
  twoClients: async ({ module, pulsar: { serviceUrl, admin, address } }, use) => {
    const { adminUrl } = address;
    const namespace = `public/two-clients-${randomUUID()}`;
    await admin.createNamespace(namespace);
    const newTransport = ({ official = serviceUrl, builtIn = serviceUrl }: Addresses = {}): PulsarTransport =>
      closedAfterTest(pulsar({ module, serviceUrl: official, readers: wire({ serviceUrl: builtIn, adminUrl }) }));
    await use({
      namespace,
      newTransport,
      async startWorker(options, addresses) {
        const transport = newTransport(addresses);
        return closedAfterTest(await Runtime.start({ namespace, logger: SILENT, handlers: [], ...options, transport }));
      },
      newOperatorTransport: () => closedAfterTest(wire({ serviceUrl, adminUrl })),
    });
  },
});
