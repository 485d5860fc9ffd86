// Downloads the jars and compiles the Java programs for the broker and the Java peer. Both are cached outside the
// repository, so a fresh clone downloads nothing.
import { createHash, randomUUID } from 'node:crypto';
import { existsSync } from 'node:fs';
import { mkdir, readFile, readdir, rename, rm, writeFile } from 'node:fs/promises';
import { homedir } from 'node:os';
import { delimiter, join } from 'node:path';
import { fileURLToPath } from 'node:url';
import { runTool } from './processes.js';
import { withFileLock } from './file-lock.js';

const HERE = fileURLToPath(new URL('.', import.meta.url));
const POM = join(HERE, 'pom.xml');
const CLIENT_FOLDER = join(HERE, 'java');
const JAVA_VERSION = 25;
const MAVEN_VERSION = '3.10';

/** Named with its version: the default version of a Maven goal depends on the installation. */
const CLASS_PATH_GOAL = 'org.apache.maven.plugins:maven-dependency-plugin:3.11.0:build-classpath';

/** A cold download takes about 80 s on an idle machine. */
const DOWNLOAD_LIMIT_MS = 900_000;
/** Compiling takes 7 to 10 s on a busy machine. */
const COMPILE_LIMIT_MS = 120_000;

/** The folder for downloads and build output that can be recreated. */
export function cacheFolder(): string {
  return join(process.env['XDG_CACHE_HOME'] ?? join(homedir(), '.cache'), 'pulsework');
}

/** Returns why this machine cannot start a broker, or undefined if it can. */
export async function missingTools(): Promise<string | undefined> {
  const tools = ['java', 'javac', 'mvn'];
  const [java, javac, maven] = await Promise.all(tools.map((tool) => runTool(tool, ['--version']).catch(() => '')));
  const isNewEnough = (output = ''): boolean => Number(/^\w+ (\d+)/m.exec(output)?.[1]) >= JAVA_VERSION;
  const mavenVersion = /Apache Maven ([\d.]+)/.exec(maven ?? '')?.[1] ?? '0';
  const hasMaven = mavenVersion.localeCompare(MAVEN_VERSION, 'en', { numeric: true }) >= 0;
  return isNewEnough(java) && isNewEnough(javac) && hasMaven
    ? undefined
    : `no broker: put at least JDK ${JAVA_VERSION} and Maven ${MAVEN_VERSION} on PATH to start one, or name one in PULSAR_URL`;
}

export function brokerClassPath(): Promise<string> {
  return classPathOf(POM);
}

/** Compiles the main class of a standalone broker, unless it is cached. The class runs on every version. */
export async function brokerPrograms(): Promise<string> {
  return javaPrograms(await brokerClassPath(), join(HERE, 'broker'));
}

/** The class path of the official Java client. */
export function clientClassPath(): Promise<string> {
  return classPathOf(join(CLIENT_FOLDER, 'pom.xml'));
}

/** Compiles the programs in a folder against the Java client, unless they are cached. Returns the class path that runs them. */
export async function clientPrograms(sourceFolder: string = CLIENT_FOLDER): Promise<string> {
  const libraries = await clientClassPath();
  return [await javaPrograms(libraries, sourceFolder), libraries].join(delimiter);
}

/** Returns the class path of a pom's dependencies. Runs Maven only if the pom has changed or a jar is missing. */
export async function classPathOf(pom: string): Promise<string> {
  const folder = join(cacheFolder(), `real-pulsar-${digestOf([await readFile(pom)])}`);
  const file = join(folder, 'class-path.txt');
  const known = await readClassPath(file);
  if (known !== undefined) return known;

  return withFileLock(join(folder, 'class-path.lock'), DOWNLOAD_LIMIT_MS, async () => {
    const madeMeanwhile = await readClassPath(file);
    if (madeMeanwhile !== undefined) return madeMeanwhile;
    const written = `${file}.${randomUUID()}`;
    await runTool('mvn', ['-q', '-B', '-f', pom, CLASS_PATH_GOAL, `-Dmdep.outputFile=${written}`], {
      limitMs: DOWNLOAD_LIMIT_MS,
    });
    await rename(written, file);
    const made = await readClassPath(file);
    if (made === undefined) throw new Error(`Maven wrote a class path to ${file} whose jars do not exist`);
    return made;
  });
}

/** The class path of a standalone Pulsar 3.3.5. It takes Jackson and OpenTelemetry from 4.0.7, because its own do not resolve to a working set. */
export async function oldBrokerClassPath(): Promise<string> {
  const excluded =
    '<exclusion><groupId>org.apache.pulsar</groupId><artifactId>pulsar-opentelemetry</artifactId></exclusion>';
  const pom = join(cacheFolder(), 'pom-3.3.5.xml');
  const current = (await brokerClassPath()).split(delimiter);
  const text = (await readFile(POM, 'utf8')).replaceAll('4.0.7', '3.3.5');
  await writeFile(pom, text.replace('<exclusions>', `<exclusions>${excluded}`));
  const jarsOf = (pattern: RegExp): string[] => current.filter((jar) => pattern.test(jar));
  return [...jarsOf(/fasterxml/), await classPathOf(pom), ...jarsOf(/opentelemetry|prometheus-metrics/)].join(
    delimiter,
  );
}

/** Compiles the Java programs in a folder, unless they are cached, and returns the folder of class files. */
export async function javaPrograms(classPath: string, sourceFolder: string): Promise<string> {
  const sources = (await readdir(sourceFolder, { recursive: true })).filter((name) => name.endsWith('.java')).sort();
  const paths = sources.map((name) => join(sourceFolder, name));
  const texts = await Promise.all(paths.map((path) => readFile(path)));
  const folder = join(cacheFolder(), `real-pulsar-programs-${digestOf([...texts, classPath])}`);
  if (existsSync(folder)) return folder;

  // Compiles into a temporary folder and renames it, so that other processes never see partial output.
  const unfinished = `${folder}.${randomUUID()}`;
  await mkdir(unfinished, { recursive: true });
  const flags = ['-J-XX:TieredStopAtLevel=1', '-proc:none', '--release', String(JAVA_VERSION)];
  await runTool('javac', [...flags, '-cp', classPath, '-d', unfinished, ...paths], { limitMs: COMPILE_LIMIT_MS });
  await rename(unfinished, folder).catch(async (error: unknown) => {
    await rm(unfinished, { recursive: true, force: true });
    if (!existsSync(folder)) throw error;
  });
  return folder;
}

async function readClassPath(file: string): Promise<string | undefined> {
  if (!existsSync(file)) return undefined;
  const classPath = (await readFile(file, 'utf8')).trim();
  const complete = classPath !== '' && classPath.split(delimiter).every((path) => existsSync(path));
  return complete ? classPath : undefined;
}

function digestOf(parts: readonly (Uint8Array | string)[]): string {
  const hash = createHash('sha256');
  for (const part of parts) hash.update(part);
  return hash.digest('hex').slice(0, 12);
}
