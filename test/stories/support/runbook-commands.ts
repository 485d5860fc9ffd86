// Reads the commands of the incident guides, and the recipes of any guide, as they are printed.
import * as timers from 'node:timers/promises';
import { compileFunction } from 'node:vm';
import { transformSync } from 'esbuild';
import * as pulsework from 'pulsework';
import * as decorators from 'pulsework/decorators';
import * as workflow from 'pulsework/workflow';
import * as zod from 'zod';
import { codeBlocksOf } from '../../campaign/incidents/page.js';
import { guideText } from '../../support/guide-text.js';

const blocksOf = (text: string, language: string) =>
  codeBlocksOf(text)
    .filter((block) => block.language === language)
    .map(({ code }) => code);

const INCIDENT_GUIDES = [
  'runbook',
  'troubleshooting',
  'pulsar-incidents',
  'tenants',
  'repair-messages',
  'late-workflows',
  'repair-workflows',
  'roll-back',
  'database-incidents',
];
/** The sections that the gate follows on Pulsar. The `drills` campaign follows every dangerous one. */
const WITH_STORY = new Set([
  'Find out why a backlog grows',
  'Run waiting retries now',
  "Stay within a provider's limit",
  'Serve other tenants during a flood',
  'Find a message',
  'Reprocess messages after a bad deploy',
  'Continue a stuck workflow',
  'Pause workflows while you fix a bug',
  'Retry failed workflows',
  'Correct wrong charges',
  'Replace workflows that have a wrong input',
  'Reprocess only the wrong keys',
  'Correct orders that are still unpaid',
  'Rerun a step in completed workflows',
  'Free a full disk',
]);

/** An indented line continues a command. */
export function commandsBySection(name: string): (readonly [string, string[]])[] {
  return guideText(name)
    .split(/\n##+ /)
    .map((section) => {
      const commands = blocksOf(section, 'sh').flatMap((block) => block.replaceAll(/\\\n */g, '').split(/\n(?! )/));
      return [section.split('\n')[0]!, commands] as const;
    })
    .filter(([, commands]) => commands.length > 0);
}

/** The commands that the stories on Pulsar run, by the heading of their section. */
export const INCIDENTS = new Map([
  ...INCIDENT_GUIDES.flatMap(commandsBySection).filter(([heading]) => WITH_STORY.has(heading)),
  ...commandsBySection('personal-data').filter(([heading]) => heading === "Erase a customer's data"),
]);

export const sqlOf = (name: string) => blocksOf(guideText(name), 'sql')[0]!;

/**
 * Runs the sample that begins with a comment naming `file`.
 * @param declared the values that the sample only declares
 * @param modules further imports, by their specifiers
 */
export function loadRecipe(name: string, file: string, declared: object = {}, modules: object = {}): unknown {
  const source = blocksOf(guideText(name), 'ts').find((block) => block.startsWith(`// ${file}`))!;
  const tsconfigRaw = { compilerOptions: { experimentalDecorators: true } };
  const { code } = transformSync(source, { loader: 'ts', format: 'cjs', tsconfigRaw });
  const imports: Record<string, unknown> = {
    pulsework,
    'pulsework/decorators': decorators,
    'pulsework/workflow': workflow,
    'node:timers/promises': timers,
    zod,
    ...modules,
  };
  const scope = { module: { exports: {} }, require: (specifier: string) => imports[specifier], ...declared };
  Reflect.apply(compileFunction(code, Object.keys(scope)), undefined, Object.values(scope));
  return scope.module.exports;
}
