// Starts the official Java and Python clients. Python uses a cached virtual environment.
import { existsSync } from 'node:fs';
import { rm, writeFile } from 'node:fs/promises';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { cacheFolder, classPathOf, clientPrograms, javaPrograms } from './artifacts.js';
import { withFileLock } from './file-lock.js';
import { Peer } from './peer.js';
import { runTool } from './processes.js';
import { PulsarPeer } from './pulsar-peer.js';

/** `pulsar-client` has no build for Python 3.15, so `.python-version` selects 3.14. */
const PYTHON_PACKAGES = ['pulsar-client==3.13.0', 'fastavro==1.16.0'];
const PYTHON_PROGRAM = fileURLToPath(new URL('pulsar_peer.py', import.meta.url));
const LOG_SETTINGS = fileURLToPath(new URL('log4j2-peer.xml', import.meta.url));
const EXAMPLE = fileURLToPath(new URL('../../../../examples/22-other-languages', import.meta.url));
const INSTALL_LIMIT_MS = 300_000;

export async function startJavaPeer(): Promise<PulsarPeer> {
  return answering(await startJavaProgram('PulsarPeer'));
}

export async function startJavaProgram(mainClass: string): Promise<Peer> {
  const memory = ['-Xmx128m', '-XX:MaxDirectMemorySize=128m'];
  const quickStart = ['-XX:+UseSerialGC', '-XX:TieredStopAtLevel=1', `-Dlog4j.configurationFile=${LOG_SETTINGS}`];
  const program = ['-cp', await clientPrograms(), mainClass];
  return new Peer('the Java peer', 'java', [...memory, ...quickStart, ...program]);
}

/** Compiles the example's Java service against the libraries of its own pom, unless it is cached. */
export async function exampleClassPath(): Promise<string> {
  const libraries = await classPathOf(join(EXAMPLE, 'pom.xml'));
  return [await javaPrograms(libraries, EXAMPLE), libraries].join(delimiter);
}

export async function startPythonPeer(): Promise<PulsarPeer> {
  return answering(new Peer('the Python peer', await pythonWithClient(), ['-u', PYTHON_PROGRAM]));
}

/** Pings the peer, so that a failed start is reported here rather than on the first request. */
async function answering(peer: Peer): Promise<PulsarPeer> {
  await peer.request('ping');
  return new PulsarPeer(peer);
}

/** Returns why the Python client cannot be installed, or undefined if it can. */
export function pythonMissing(): Promise<string | undefined> {
  return runTool('python3', ['-c', 'import venv, ensurepip']).then(
    () => undefined,
    () => 'python3 with venv was not found; it is needed to install the Python client',
  );
}

/** The interpreter of an environment that has the client. */
export async function pythonWithClient(): Promise<string> {
  const version = (await runTool('python3', ['-c', 'import sys; print("%d.%d" % sys.version_info[:2])'])).trim();
  const folder = join(cacheFolder(), `python-${version}-${PYTHON_PACKAGES.join('-').replaceAll('==', '-')}`);
  const python = join(folder, 'bin', 'python');
  const complete = join(folder, 'complete');
  if (existsSync(complete)) return python;

  return withFileLock(`${folder}.lock`, INSTALL_LIMIT_MS, async () => {
    if (existsSync(complete)) return python;
    await rm(folder, { recursive: true, force: true });
    await runTool('python3', ['-m', 'venv', folder], { limitMs: INSTALL_LIMIT_MS });
    const install = ['-m', 'pip', 'install', '--quiet', '--only-binary', ':all:', ...PYTHON_PACKAGES];
    await runTool(python, install, { limitMs: INSTALL_LIMIT_MS });
    await writeFile(complete, '');
    return python;
  });
}
