// The Pulsar versions that the cluster can run, and the jars that each needs.
import { fileURLToPath } from 'node:url';
import { brokerClassPath, classPathOf, javaPrograms } from '../artifacts.js';
import type { BrokerLaunch } from '../broker-process.js';

/** The older versions stay on purpose, because users run them and each handles transactions differently. */
const POM_BY_VERSION = { '4.0.7': '../pom.xml', '4.2.4': 'pom-4.2.4.xml', '5.0.2': 'pom-5.0.2.xml' };

export type PulsarVersion = keyof typeof POM_BY_VERSION;
export const PULSAR_VERSIONS = Object.keys(POM_BY_VERSION) as readonly PulsarVersion[];

export type Installation = Pick<BrokerLaunch, 'classPath' | 'programs'>;

/** Downloads the version with Maven, unless it is cached. */
export async function install(version: PulsarVersion): Promise<Installation> {
  return {
    classPath: await classPathOf(pathOf(POM_BY_VERSION[version])),
    // Compiled against the oldest version, the main class runs on all of them.
    programs: await javaPrograms(await brokerClassPath(), pathOf('java')),
  };
}

function pathOf(relative: string): string {
  return fileURLToPath(new URL(relative, import.meta.url));
}
