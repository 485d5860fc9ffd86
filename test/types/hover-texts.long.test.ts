// An editor shows the comment of the overload that a call matches, or of the first overload if that one has none.
import { join } from 'node:path';
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { ROOT } from '../support/repository-root.js';

const FILE = join(ROOT, 'hover.ts').replaceAll('\\', '/');
const HOVERS = [
  { call: "topic('a')", start: 'Declares a topic. The payload type' },
  { call: "topic('b', { payload })", start: 'Declares a topic. The payload type' },
  { call: "topic('c', { payload, tombstones: true })", start: 'Declares a topic. The payload type' },
  { call: "Subscribe('d')", start: 'Subscribes a method to `source`' },
  { call: "Subscribe('e', { payload, batch: {} })", start: 'Subscribes a method to `source`' },
];
const SOURCE = `
import type { StandardSchemaV1 } from '@standard-schema/spec';
import { Subscribe } from './decorators/subscribe.js';
import { topic } from './src/core/message/topic.js';
declare const payload: StandardSchemaV1<string>;
${HOVERS.map(({ call }) => call).join(';\n')}`;

const readFile = (path: string): string | undefined => (path === FILE ? SOURCE : ts.sys.readFile(path));
const service = ts.createLanguageService({
  getCompilationSettings: () => ({ strict: true, module: ts.ModuleKind.NodeNext, types: [] }),
  getCurrentDirectory: () => ROOT,
  getDefaultLibFileName: ts.getDefaultLibFilePath,
  getScriptFileNames: () => [FILE],
  getScriptSnapshot: (path) => ts.ScriptSnapshot.fromString(readFile(path) ?? ''),
  getScriptVersion: () => '1',
  fileExists: (path) => path === FILE || ts.sys.fileExists(path),
  readFile,
});

it.each(HOVERS)('the hover of $call starts with "$start"', ({ call, start }) => {
  const text = ts.displayPartsToString(service.getQuickInfoAtPosition(FILE, SOURCE.indexOf(call))?.documentation);

  expect(text.slice(0, start.length)).toBe(start);
});
