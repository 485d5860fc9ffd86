// Reads sections, tables and samples from the Markdown pages of the repository.
import { repositoryFiles, textOf } from './source-files.js';

export const manualPages = repositoryFiles.filter((path) => /^(README|docs\/.+)\.md$/.test(path));

/** The text between a heading and the next heading of any level. Backticks in the heading are ignored. */
export function sectionOf(path: string, heading: string): string {
  const section = textOf(path)
    .split(/^#+ /m)
    .find((text) => text.replaceAll('`', '').startsWith(`${heading}\n`));
  if (section === undefined) throw new Error(`${path} has no section "${heading}"`);
  return section;
}

/** The part after `#` in a link to this heading. */
export function anchorOf(heading: string): string {
  return heading
    .toLowerCase()
    .replace(/[^\w -]/g, '')
    .replaceAll(' ', '-');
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

interface Sample {
  readonly name: string;
  readonly text: string;
  readonly prints: string | undefined;
}

/**
 * The TypeScript samples of a page, each with the output that follows "It prints:". A sample that starts with a comment
 * such as `// billing.ts` gets that file name, so that others on its page can import it.
 */
export function samplesOf(path: string, page: string): Sample[] {
  return [...page.matchAll(/^```ts\n(.*?)^```$(?:\n\nIt prints:\n\n^```text\n(.*?)^```$)?/gms)].map(
    ([, text = '', prints], index) => ({
      name: `${path.replace(/\.md$/, '')}/${/^\/\/ ([\w-]+)\.ts\n/.exec(text)?.[1] ?? index}.ts`,
      text,
      prints,
    }),
  );
}

/** The samples of the README and the manual. */
export function documentSamples(): Sample[] {
  return manualPages.flatMap((path) => samplesOf(path, textOf(path)));
}
