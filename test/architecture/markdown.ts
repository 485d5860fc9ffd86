// Reads sections and tables from the Markdown pages of the repository.
import { textOf } from './source-files.js';

/** The text between a heading and the next heading of any level. Backticks in the heading are ignored. */
export function sectionOf(path: string, heading: string): string {
  const section = textOf(path)
    .split(/^#+ /m)
    .find((text) => text.replaceAll('`', '').startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`${path} has no section "${heading}"`);
  return section;
}

/** The cells of every table row, without header rows. */
export function tableRows(text: string): string[][] {
  return [...text.matchAll(/^\| (.*)\|$(?!\n\|-)/gm)].map(([, row = '']) => row.split('|').map((cell) => cell.trim()));
}

export function codeSpans(text: string): string[] {
  return [...text.matchAll(/`([^`\n]+)`/g)].map(([, code = '']) => code);
}

/** The code spans in the first column of every table. */
export function firstColumn(text: string): string[] {
  return tableRows(text).flatMap(([cell = '']) => codeSpans(cell));
}
