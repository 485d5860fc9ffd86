// Reads the sections and code blocks of a guide, as they are printed.
import assert from 'node:assert/strict';
import { guideText } from '../../support/guide-text.js';

export interface Block {
  readonly section: Section;
  readonly language: string;
  readonly code: string;
  /** Where the block begins in its section's text. */
  readonly offset: number;
}

const FENCE = /^( *)```(\w+)\n(.*?)\n\1```/gms;

export class Section {
  readonly page: string;
  readonly heading: string;
  readonly text: string;
  readonly blocks: readonly Block[];

  constructor(page: string, heading: string, text: string) {
    this.page = page;
    this.heading = heading;
    this.text = text;
    this.blocks = codeBlocksOf(text).map((block) => ({ ...block, section: this }));
  }

  /** The blocks that an operator pastes. */
  get commandBlocks(): readonly Block[] {
    return this.blocks.filter(({ language }) => language === 'sh' || language === 'sql');
  }

  get prose(): string {
    return this.text.replaceAll(FENCE, '');
  }

  /** Selects a block by its position among `commandBlocks`, so that a drill runs whatever the page has there. */
  block(position: number): Block {
    const block = this.commandBlocks[position];
    assert(block, `"${this.heading}" has no block of commands at position ${position}`);
    return block;
  }

  /** Lets a drill take a step only if the page gives it. */
  says(advice: string | RegExp): boolean {
    return includes(this.text, advice);
  }

  /** A drill that has shown an unsafe repeat or state calls this. @throws unless the warning precedes the block */
  requireWarning(warning: string | RegExp, before?: Block): void {
    const place = before === undefined ? '' : ` before "${before.code.split('\n')[0]}"`;
    assert(includes(this.text.slice(0, before?.offset), warning), `"${this.heading}" lacks "${warning}"${place}`);
  }
}

/**
 * The first section is the page's introduction, under the page's title.
 * @param under selects one `##` section and its subsections instead
 */
export function sectionsOf(page: string, under?: string): Section[] {
  const whole = guideText(page);
  const text =
    under === undefined ? whole : whole.split(/(?=\n## )/).find((part) => part.startsWith(`\n## ${under}\n`));
  assert(text, `${page}.md has no section "${under}"`);
  return text.split(/^# |\n##+ /).flatMap((part) => {
    const [heading = ''] = part.split('\n');
    return heading === '' ? [] : [new Section(page, heading, part.slice(heading.length))];
  });
}

export function sectionOf(page: string, heading: string): Section {
  const section = sectionsOf(page).find((each) => each.heading === heading);
  assert(section, `${page}.md has no section "${heading}"`);
  return section;
}

/** A block in a numbered step is indented, and loses that indentation here. */
export function codeBlocksOf(text: string): Omit<Block, 'section'>[] {
  return [...text.matchAll(FENCE)].map(({ 1: indent, 2: language, 3: code, index }) => ({
    language: language!,
    code: code!.replaceAll(new RegExp(`^${indent}`, 'gm'), ''),
    offset: index,
  }));
}

/** The commands of a block. An indented line continues a command. */
export function commandsOf({ code }: Pick<Block, 'code'>): string[] {
  return code.split(/\n(?! )/);
}

function includes(text: string, part: string | RegExp): boolean {
  return typeof part === 'string' ? text.includes(part) : part.test(text);
}
