// The Markdown files of the repository that become pages, and their places on the site.
import { existsSync, readFileSync, readdirSync } from 'node:fs';
import { dirname, join, sep } from 'node:path';
import { fileURLToPath } from 'node:url';

export const SITE = fileURLToPath(new URL('.', import.meta.url));
export const ROOT = join(SITE, '..');

/** Paths from the repository's root, with forward slashes. */
export function listPages() {
  const manual = readdirSync(join(ROOT, 'docs'), { recursive: true }).map(
    (path) => `docs/${path.replaceAll(sep, '/')}`,
  );
  const examples = readdirSync(join(ROOT, 'examples')).map((name) => `examples/${name}/README.md`);
  return [...readdirSync(ROOT), ...manual, 'examples/README.md', ...examples]
    .filter((path) => path.endsWith('.md') && existsSync(join(ROOT, path)))
    .sort((left, right) => left.localeCompare(right, 'en'));
}

export function textOf(page) {
  const text = readFileSync(join(ROOT, page), 'utf8');
  return /^examples\/.+\/README\.md$/.test(page) ? `${text}\n${sourceListOf(dirname(page))}\n` : text;
}

/** GitHub lists an example's files above its README. */
function sourceListOf(folder) {
  const files = readdirSync(join(ROOT, folder)).filter((name) => name.endsWith('.ts'));
  return `Source: ${files.map((name) => `[${name}](${name})`).join(', ')}`;
}

/** A README is the index of its folder, as on GitHub. */
export function sitePathOf(page) {
  return `/${page.replace(/(^|\/)README\.md$/, '$1index.md')}`;
}

/** The text of each heading, the page's title first. */
export function headingsOf(page) {
  const prose = textOf(page).replace(/^```.*?^```$/gms, '');
  return [...prose.matchAll(/^#+ (.*)$/gm)].map(([, heading]) => heading.replaceAll('`', ''));
}
