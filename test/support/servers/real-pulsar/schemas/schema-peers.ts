// Starts the Java and Python clients that write and read sample values with schemas.
import { fileURLToPath } from 'node:url';
import { clientPrograms } from '../artifacts.js';
import { pythonWithClient } from '../client-peers.js';
import { Peer } from '../peer.js';

const path = (relative: string): string => fileURLToPath(new URL(relative, import.meta.url));

/** Compiles the Java peer unless it is cached. */
export function schemaPeerClassPath(): Promise<string> {
  return clientPrograms(path('.'));
}

export async function javaSchemaPeer(serviceUrl: string): Promise<Peer> {
  const classPath = await schemaPeerClassPath();
  const flags = [
    '-Xmx128m',
    '-XX:+UseSerialGC',
    '-XX:TieredStopAtLevel=1',
    `-Dlog4j.configurationFile=${path('../log4j2-peer.xml')}`,
  ];
  return new Peer('the Java schema peer', 'java', [...flags, '-cp', classPath, 'SchemaPeer', serviceUrl]);
}

export async function pythonSchemaPeer(serviceUrl: string): Promise<Peer> {
  return new Peer('the Python schema peer', await pythonWithClient(), ['-u', path('schema_peer.py'), serviceUrl]);
}
