// The real Pulsar Proxy in front of a test broker.
import { writeFileSync } from 'node:fs';
import { delimiter } from 'node:path';
import { fileURLToPath } from 'node:url';
import { brokerClassPath, classPathOf, javaPrograms } from '../artifacts.js';
import { BrokerFolder } from '../broker-folder.js';
import type { BrokerLaunch, BrokerProcess } from '../broker-process.js';
import { freePorts } from '../free-ports.js';
import { startGuarded } from '../real-pulsar.js';

export type Settings = Readonly<Record<string, string | number | boolean>>;

export interface PulsarProxy {
  readonly serviceUrl: string;
  readonly adminUrl: string;
  kill(): Promise<void>;
  /** Kills the proxy, and starts it again on the same ports. */
  restart(): Promise<void>;
  stop(): Promise<void>;
}

const MEMORY_MB = 256;
const path = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));

/** Downloads and compiles the proxy, unless it is cached. */
export async function installProxy(): Promise<Pick<BrokerLaunch, 'classPath' | 'programs'>> {
  const classPath = [await classPathOf(path('pom.xml')), await brokerClassPath()].join(delimiter);
  return { classPath, programs: await javaPrograms(classPath, path('.')) };
}

/** @param overrides keys of `proxy.conf`. */
export async function startProxy(
  broker: { readonly serviceUrl: string; readonly adminUrl: string },
  overrides: Settings = {},
): Promise<PulsarProxy> {
  const [servicePort = 0, webServicePort = 0] = await freePorts(2);
  const settings = {
    clusterName: 'standalone',
    bindAddress: '127.0.0.1',
    advertisedAddress: '127.0.0.1',
    servicePort,
    webServicePort,
    brokerServiceURL: broker.serviceUrl,
    brokerWebServiceURL: broker.adminUrl,
    brokerProxyAllowedTargetPorts: new URL(broker.serviceUrl).port,
    // The default provider is a native library that the class path omits.
    webServiceTlsProvider: 'SunJSSE',
    ...overrides,
  };
  const folder = BrokerFolder.create();
  const lines = Object.entries(settings).map(([name, value]) => `${name}=${value}\n`);
  writeFileSync(folder.settingsFile, lines.join(''));
  const launch: BrokerLaunch = {
    ...(await installProxy()),
    folder,
    main: ['-Djava.net.preferIPv4Stack=true', 'OwnedProxy', '-c', folder.settingsFile],
    memoryMb: MEMORY_MB,
    outlives: false,
  };
  let running: BrokerProcess = await startGuarded(launch);
  return {
    serviceUrl: `pulsar://${settings.bindAddress}:${settings.servicePort}`,
    adminUrl: `http://${settings.bindAddress}:${settings.webServicePort}`,
    kill: () => running.kill(),
    async restart() {
      await running.kill();
      running = await startGuarded(launch);
    },
    async stop() {
      await running.kill();
      folder.removeWithBroker();
    },
  };
}
