// Starts Java's V5 client, so that no verdict depends on Pulsework's own client.
import { delimiter } from 'node:path';
import { fileURLToPath } from 'node:url';
import { javaPrograms } from '../../support/servers/real-pulsar/artifacts.js';
import { install } from '../../support/servers/real-pulsar/cluster/versions.js';
import { Peer } from '../../support/servers/real-pulsar/peer.js';

export async function startScalablePeer(serviceUrl: string, logFile: string): Promise<Peer> {
  const { classPath } = await install('5.0.2');
  const programs = await javaPrograms(classPath, fileURLToPath(new URL('java', import.meta.url)));
  return new Peer("Java's V5 client", 'java', [
    ...['-Xmx192m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', `-Dauditor.log=${logFile}`],
    `-Dlog4j.configurationFile=${fileURLToPath(new URL('../cluster/java/log4j2.xml', import.meta.url))}`,
    ...['-cp', [programs, classPath].join(delimiter), 'ScalablePeer', serviceUrl],
  ]);
}
