// Finds a Java runtime that is new enough for a Pulsar version.
import { existsSync, readdirSync } from 'node:fs';
import { join } from 'node:path';
import { cacheFolder } from '../artifacts.js';
import { runTool } from '../processes.js';

/** Where Linux distributions, macOS and `.ci/install-tools` install Java. */
const INSTALL_FOLDERS = ['/usr/lib/jvm', '/Library/Java/JavaVirtualMachines', join(cacheFolder(), 'java', 'lib')];

/** Returns the first executable of at least this major version, from PATH, JAVA_HOME or the usual install folders. */
export async function findJava(minimumVersion: number): Promise<string | undefined> {
  const home = process.env['JAVA_HOME'];
  const installed = INSTALL_FOLDERS.filter((folder) => existsSync(folder))
    .flatMap((folder) => readdirSync(folder).map((name) => join(folder, name)))
    .flatMap((folder) => [folder, join(folder, 'Contents', 'Home')]);
  const homes = home === undefined ? installed : [home, ...installed];
  for (const java of ['java', ...homes.map((folder) => join(folder, 'bin', 'java'))]) {
    const output = await runTool(java, ['--version']).catch(() => '');
    if (Number(/^\w+ (\d+)/m.exec(output)?.[1]) >= minimumVersion) return java;
  }
  return undefined;
}
