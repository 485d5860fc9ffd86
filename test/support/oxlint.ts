// Runs the real oxlint with the lint rules of the working tree, and the settings of a new project.
import { execFile } from 'node:child_process';
import { mkdirSync, mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { dirname, join } from 'node:path';
import { build } from 'esbuild';
import { NPM } from '../../src/tools/cli/package-managers.js';
import { DEFAULT_TEMPLATE } from '../../src/tools/cli/templates/default.js';
import { ROOT } from './repository-root.js';

export interface Problem {
  readonly file: string;
  readonly line: number;
  /** Without the name of the plugin. */
  readonly rule: string;
  readonly message: string;
}

interface Diagnostic {
  readonly filename: string;
  /** Missing if a file does not parse or a rule throws. */
  readonly code?: string;
  readonly message: string;
  readonly labels: readonly { readonly span: { readonly line: number } }[];
}

/** @param files source text by relative path */
export async function lintWithOxlint(files: Readonly<Record<string, string>>): Promise<Problem[]> {
  const folder = mkdtempSync(join(tmpdir(), 'pulsework-lint-'));
  try {
    const all = {
      ...files,
      '.oxlintrc.json': DEFAULT_TEMPLATE.settingsFiles(NPM)['.oxlintrc.json']!,
      'node_modules/pulsework/package.json': '{ "type": "module", "exports": { "./eslint": "./eslint.js" } }',
    };
    for (const [path, text] of Object.entries(all)) {
      mkdirSync(dirname(join(folder, path)), { recursive: true });
      writeFileSync(join(folder, path), text);
    }
    const outfile = join(folder, 'node_modules/pulsework/eslint.js');
    await build({ entryPoints: [join(ROOT, 'src/eslint.ts')], outfile, bundle: true, format: 'esm' });
    const { diagnostics, number_of_files: count } = await runOxlint(folder, Object.keys(files));
    if (count !== Object.keys(files).length) throw new Error(`oxlint read only ${count} files`);
    return diagnostics
      .map(({ filename, code = 'failure', message, labels }) => ({
        file: filename.replaceAll('\\', '/'),
        line: labels[0]?.span.line ?? 0,
        rule: code.replace(/^pulsework\((.*)\)$/, '$1'),
        message,
      }))
      .toSorted((a, b) => a.file.localeCompare(b.file) || a.line - b.line);
  } finally {
    rmSync(folder, { recursive: true, force: true });
  }
}

function runOxlint(cwd: string, paths: string[]): Promise<{ diagnostics: Diagnostic[]; number_of_files: number }> {
  const args = [join(ROOT, 'node_modules/oxlint/bin/oxlint'), '--format=json', '--threads=1', ...paths];
  return new Promise((resolve, reject) => {
    // The exit code is 1 whenever there is a problem.
    execFile(process.execPath, args, { cwd, maxBuffer: 2 ** 26 }, (_, stdout, stderr) => {
      if (stdout.startsWith('{')) resolve(JSON.parse(stdout) as never);
      else reject(new Error(`oxlint failed: ${stdout}${stderr}`));
    });
  });
}

/** The problems that a source announces, with a comment such as `// Reported by no-flow-in-step` on their line. */
export function announcedProblems(text: string): { line: number; rule: string }[] {
  return text.split('\n').flatMap((line, index) => {
    const rule = /\/\/ Reported by ([\w-]+)/.exec(line)?.[1];
    return rule === undefined ? [] : [{ line: index + 1, rule }];
  });
}
