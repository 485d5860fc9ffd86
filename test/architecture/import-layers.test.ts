// The source has no import cycles, and its large folders are layered. Type imports count too.
import { expect, it } from 'vitest';
import { filesUnder, importsOf, isTypeScript } from './source-files.js';

type ImportGraph = ReadonlyMap<string, readonly string[]>;

/** A sub-folder may import only those listed after it. Files directly in the folder are above all sub-folders. */
const LAYERS: Readonly<Record<string, readonly string[]>> = {
  'src/handlers': [
    'status',
    'explain',
    'batch',
    'tables',
    'receive',
    'schedule',
    'invoke',
    'settle',
    'publish',
    'hooks',
    'warnings',
    'plan',
    'effects',
    'state',
    'base',
  ],
  'src/core': ['formats', 'handler', 'outcome', 'client', 'message', 'base'],
  'src/tools/operations/rehearse': ['topics', 'workflows', 'identities', 'projection', 'base'],
  'src/stores/postgres': ['workflows', 'attempts', 'outbox', 'idempotency', 'database'],
  'src/stores/sqlite': ['application', 'broker', 'database'],
  'src/pulsar/broker': ['clients', 'topics', 'transactions', 'dispatch', 'log', 'base'],
  'src/pulsar/client/consumer': ['dispatch', 'entries', 'acks'],
  'src/pulsar/client': [
    'standalone',
    'consumer',
    'producer',
    'cluster',
    'network',
    'encryption',
    'authentication',
    'protocol',
  ],
  'src/workflow': [
    'worker',
    'client',
    'schedules',
    'limits',
    'triggers',
    'intake',
    'base',
    'rollouts',
    'pauses',
    'steps',
    'reporting',
    'rerun',
    'execution',
    'storage',
    'values',
    'events',
    'define',
    'lint',
  ],
  'src/workflow/worker': ['admission', 'running', 'exit', 'leased', 'inbox', 'commands', 'publish'],
};

/** Each reader of old data belongs to the layer whose data it reads, so only the cycle check applies to this folder. */
const OLD_FORMATS = 'src/workflow/old-formats/';

const sources: ImportGraph = new Map(
  filesUnder('src', 'decorators')
    .filter(isTypeScript)
    .map((path) => [path, [...new Set(importsOf(path))]]),
);

function cyclesIn(graph: ImportGraph): string[] {
  const cycles: string[] = [];
  const visited = new Set<string>();
  const visit = (path: string, trail: readonly string[]): void => {
    if (trail.includes(path)) cycles.push([...trail.slice(trail.indexOf(path)), path].join(' -> '));
    if (visited.has(path)) return;
    visited.add(path);
    for (const imported of graph.get(path) ?? []) visit(imported, [...trail, path]);
  };
  for (const path of graph.keys()) visit(path, []);
  return cycles;
}

function layerViolations(graph: ImportGraph, folder: string, layers: readonly string[]): string[] {
  const isInside = (path: string): boolean => path.startsWith(`${folder}/`) && !path.startsWith(OLD_FORMATS);
  const depth = (path: string): number => layers.findIndex((layer) => path.startsWith(`${folder}/${layer}/`));
  return [...graph]
    .filter(([path]) => isInside(path))
    .flatMap(([path, imports]) => {
      if (depth(path) < 0 && path.includes('/', folder.length + 1)) return [`${path} is in an unlisted folder`];
      return imports
        .filter((imported) => isInside(imported) && depth(imported) < depth(path))
        .map((imported) => `${path} imports ${imported}`);
    });
}

it('the source has no import cycles', () => {
  expect(cyclesIn(sources)).toEqual([]);
});

it.each(Object.entries(LAYERS))('the sub-folders of %s import only lower layers', (folder, layers) => {
  expect(layerViolations(sources, folder, layers)).toEqual([]);
});

it('the cycle check detects a cycle but accepts a shared dependency', () => {
  const graph = new Map(Object.entries({ a: ['b', 'c', 'e'], b: ['c', 'e'], c: ['d'], d: ['b'] }));

  expect(cyclesIn(graph)).toEqual(['b -> c -> d -> b']);
});

it('the layer check detects upward imports and unlisted folders', () => {
  const graph = new Map(
    Object.entries({ 'x/high/a': ['x/low/b', 'y/c'], 'x/low/b': ['x/high/a', 'x/main'], 'x/new/d': [] }),
  );

  expect(layerViolations(graph, 'x', ['high', 'low'])).toEqual([
    'x/low/b imports x/high/a',
    'x/low/b imports x/main',
    'x/new/d is in an unlisted folder',
  ]);
});
