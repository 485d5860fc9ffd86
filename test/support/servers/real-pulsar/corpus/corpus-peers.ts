// Builds and starts the Java and Python clients that write the schema corpus.
import { chmod, copyFile, mkdtemp, readFile, readdir, rm } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { cacheFolder, classPathOf, clientClassPath, javaPrograms } from '../artifacts.js';
import { pythonWithClient } from '../client-peers.js';
import { Peer } from '../peer.js';
import { runTool } from '../processes.js';

const HERE = fileURLToPath(new URL('.', import.meta.url));
const PROTO_FILES = ['money.proto', 'order.proto', 'shipment.proto', 'customs.proto'];

export interface Corpus {
  readonly classPath: string;
  /** A FileDescriptorSet of the `.proto` files, as `protoc` gives it to protoc-gen-es. */
  readonly descriptors: Uint8Array;
}

/** Runs `protoc`, and compiles its classes with the Java peer unless they are cached. */
export async function buildCorpus(): Promise<Corpus> {
  const [compiler = '', ...connect] = (await classPathOf(join(HERE, 'pom.xml'))).split(delimiter);
  const jars = (await clientClassPath()).split(delimiter);
  const folder = await mkdtemp(join(cacheFolder(), 'corpus-'));
  try {
    const protoc = join(folder, 'protoc');
    const descriptors = join(folder, 'descriptors');
    await copyFile(compiler, protoc);
    await chmod(protoc, 0o755);
    // This jar holds the `.proto` files of the well-known types.
    const runtime = jars.find((jar) => /protobuf-java-\d/.test(jar)) ?? '';
    await runTool('python3', ['-m', 'zipfile', '-e', runtime, join(folder, 'include')]);
    const outputs = [`--java_out=${folder}`, `--descriptor_set_out=${descriptors}`, '--include_imports'];
    await runTool(protoc, [`-I${HERE}`, `-I${join(folder, 'include')}`, ...outputs, ...PROTO_FILES]);
    for (const name of await readdir(HERE)) {
      if (name.endsWith('.java')) await copyFile(join(HERE, name), join(folder, name));
    }
    const libraries = [...jars, ...connect].join(delimiter);
    const classPath = [await javaPrograms(libraries, folder), libraries].join(delimiter);
    return { classPath, descriptors: await readFile(descriptors) };
  } finally {
    await rm(folder, { recursive: true, force: true });
  }
}

export function javaCorpusPeer({ classPath }: Corpus, serviceUrl: string): Peer {
  const logging = `-Dlog4j.configurationFile=${join(HERE, '../log4j2-peer.xml')}`;
  // `Schema.PROTOBUF` derives an Avro schema, for which Avro loads only the classes of trusted packages.
  const trusted = '-Dorg.apache.avro.SERIALIZABLE_PACKAGES=shop.v1';
  const flags = ['-Xmx192m', '-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', logging, trusted];
  return new Peer('the Java corpus peer', 'java', [...flags, '-cp', classPath, 'CorpusPeer', serviceUrl]);
}

export async function pythonCorpusPeer(serviceUrl: string): Promise<Peer> {
  return new Peer('the Python corpus peer', await pythonWithClient(), ['-u', join(HERE, 'corpus_peer.py'), serviceUrl]);
}
