// Reads a guide's code blocks, as they are printed. Each drill has a tenant of its own, which replaces the guide's.
import { readFileSync } from 'node:fs';
import { join } from 'node:path';
import { ROOT } from '../../support/repository-root.js';

export class Guide {
  readonly #text: string;

  constructor(page: string, tenant: string) {
    this.#text = readFileSync(join(ROOT, 'docs/guides', page), 'utf8').replaceAll('acme/', `${tenant}/`);
  }

  sectionOf(heading: string): string {
    return this.#text.split(/^##+ /m).find((text) => text.startsWith(`${heading}\n`)) ?? '';
  }

  /** The first code block of a language in a section. */
  blockOf(heading: string, language: 'ts' | 'sh' | 'sql' | 'text'): string {
    const code = new RegExp(`^\`\`\`${language}\n(.*?)\n\`\`\``, 'ms').exec(this.sectionOf(heading))?.[1];
    if (code === undefined) throw new Error(`the guide has no ${language} block under "${heading}"`);
    return code;
  }

  /** The shell commands of a section, with values in place of variables such as `"$AGE"`. */
  commandsOf(heading: string, variables: Readonly<Record<string, string>> = {}): string[] {
    return this.blockOf(heading, 'sh')
      .replaceAll(/"\$(\w+)"/g, (unset, name: string) => variables[name] ?? unset)
      .split('\n');
  }
}
