// The Pulsar versions that the cluster can run, and the jars and Java runtime that each needs.
import { fileURLToPath } from 'node:url';
import { brokerClassPath, javaPrograms, missingTools } from '../artifacts.js';
import type { BrokerLaunch } from '../broker-process.js';
import { findJava } from './find-java.js';

const VERSIONS = {
  '4.0.7': { pom: '../pom.xml', java: 17 },
  '4.2.4': { pom: 'pom-4.2.4.xml', java: 17 },
  '5.0.2': { pom: 'pom-5.0.2.xml', java: 21 },
};

export type PulsarVersion = keyof typeof VERSIONS;
export const PULSAR_VERSIONS = Object.keys(VERSIONS) as readonly PulsarVersion[];

export type Installation = Pick<BrokerLaunch, 'java' | 'classPath' | 'programs'>;

/** Returns why this machine cannot run the version, or undefined if it can. */
export async function missingForCluster(version: PulsarVersion): Promise<string | undefined> {
  return (await findJava(VERSIONS[version].java)) === undefined ? javaMissing(version) : missingTools();
}

/** Downloads the version with Maven, unless it is cached. */
export async function install(version: PulsarVersion): Promise<Installation> {
  const java = await findJava(VERSIONS[version].java);
  if (java === undefined) throw new Error(javaMissing(version));
  return {
    java,
    classPath: await brokerClassPath(pathOf(VERSIONS[version].pom)),
    // Compiled against the oldest version, the main class runs on all of them.
    programs: await javaPrograms(await brokerClassPath(), pathOf('java')),
  };
}

function javaMissing(version: PulsarVersion): string {
  return `Pulsar ${version} needs Java ${VERSIONS[version].java} or later; install it or set JAVA_HOME`;
}

function pathOf(relative: string): string {
  return fileURLToPath(new URL(relative, import.meta.url));
}
