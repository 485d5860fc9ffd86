// Downloads and compiles the Python and Java programs that the integration tests talk to, unless they are cached.
import { brokerPrograms, clientPrograms } from './artifacts.js';
import { exampleClassPath, pythonMissing, pythonWithClient } from './client-peers.js';
import { buildCorpus } from './corpus/corpus-peers.js';
import { installProxy } from './proxy/pulsar-proxy.js';
import { schemaPeerClassPath } from './schemas/schema-peers.js';

export async function installPythonPeers(): Promise<void> {
  if ((await pythonMissing()) === undefined) await pythonWithClient();
}

export async function installJavaPeers(): Promise<void> {
  await brokerPrograms();
  await clientPrograms();
  await schemaPeerClassPath();
  await buildCorpus();
  await exampleClassPath();
  await installProxy();
}
