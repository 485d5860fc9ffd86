// A guide's code blocks for one drill, whose own tenant replaces the guide's.
import { commandsOf, sectionOf } from '../incidents/page.js';

export class Guide {
  readonly #page: string;
  readonly #tenant: string;

  constructor(file: string, tenant: string) {
    this.#page = file.replace(/\.md$/, '');
    this.#tenant = tenant;
  }

  sectionOf(heading: string): string {
    return this.#withTenant(sectionOf(this.#page, heading).text);
  }

  /** The first code block of a language in a section. */
  blockOf(heading: string, language: 'ts' | 'sh' | 'sql' | 'text'): string {
    const block = sectionOf(this.#page, heading).blocks.find((each) => each.language === language);
    if (block === undefined) throw new Error(`the guide has no ${language} block under "${heading}"`);
    return this.#withTenant(block.code);
  }

  /** The shell commands of a section, with values in place of variables such as `"$AGE"`. */
  commandsOf(heading: string, variables: Readonly<Record<string, string>> = {}): string[] {
    const printed = this.blockOf(heading, 'sh');
    return commandsOf({ code: printed.replaceAll(/"\$(\w+)"/g, (unset, name: string) => variables[name] ?? unset) });
  }

  #withTenant(text: string): string {
    return text.replaceAll('acme/', `${this.#tenant}/`);
  }
}
