// The tests that a mutant must pass, in order: those of its subject, all of `npm test`, and those on its server.

export interface Suite {
  readonly projects: readonly string[];
  /** A test file belongs to the suite if its path contains one of these. */
  readonly paths: readonly string[];
  readonly needsServer?: boolean;
}

const NODE_PROJECTS = ['unit', 'framework'];

export const NPM_TEST: Suite = { projects: NODE_PROJECTS, paths: [] };

function onNode(...folders: string[]): Suite {
  return { projects: NODE_PROJECTS, paths: folders.map((folder) => `test/${folder}/`) };
}

function onServer(project: string, ...paths: string[]): Suite {
  return { projects: [project], paths, needsServer: true };
}

/** By the start of a source file's path. The first match counts. */
const NEAREST: Readonly<Record<string, Suite>> = {
  'src/tools/operations/rehearse/': onNode('operations/rehearse'),
  'src/tools/operations/': onNode('operations', 'cli'),
  'src/tools/cli/': onNode('cli'),
  'src/tools/dashboard/': onNode('dashboard'),
  'src/workflow/lint/': onNode('unit/workflow/lint'),
  'src/workflow/': onNode('workflow', 'unit/workflow'),
  'src/handlers/': onNode('handlers', 'unit/handlers'),
  'src/stores/': onNode('stores', 'unit/stores', 'workflow/store'),
  'src/pulsar/': onNode('transports', 'unit/pulsar'),
  'src/testing/': onNode('testing', 'unit/testing', 'workflow/test-kit'),
  '': onNode('unit'),
};

/** The other tests of `doctor` and `provision` need the packed package, and a mutant can fail its build. */
const TABLE_POLICIES = onServer('integration', 'test/handlers/topics/table');

const ON_SERVERS: Readonly<Record<string, Suite>> = {
  'src/stores/postgres/': onServer('postgres', 'test/'),
  'src/tools/operations/doctor/': TABLE_POLICIES,
  'src/tools/operations/provision/': TABLE_POLICIES,
  'src/pulsar/client/': onServer('integration', 'test/transports/wire/', 'test/conformance/wire.'),
  'src/pulsar/official/': onServer('integration', 'test/transports/pulsar-client/', 'test/conformance/pulsar.'),
};

function firstMatch(suites: Readonly<Record<string, Suite>>, path: string): Suite | undefined {
  return Object.entries(suites).find(([start]) => path.startsWith(start))?.[1];
}

/** Each stage names the suite for a source file, if it has one. */
export type Stage = (path: string) => Suite | undefined;

export const STAGES: Readonly<Record<string, readonly Stage[]>> = {
  all: [(path) => firstMatch(NEAREST, path), () => NPM_TEST, (path) => firstMatch(ON_SERVERS, path)],
  nearest: [(path) => firstMatch(NEAREST, path)],
};
