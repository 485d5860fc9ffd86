// Builds `llms.txt`, the manual's index for language models. Its links work from the root of the package and of the site.
import { sidebar } from './sidebar.mjs';
import { headingsOf, textOf } from './sources.mjs';

export function llmsText() {
  const [title, summary] = textOf('README.md').split(/\r?\n\r?\n/);
  const sections = sidebar().map((group) => `## ${group.text}\n\n${group.items.map(pageOf).map(lineOf).join('\n')}`);
  return `${[title, `> ${summary}`, ...sections].join('\n\n')}\n`;
}

function pageOf({ link }) {
  return link.slice(1).replace(/index\.md$/, 'README.md');
}

/** A guide's headings name its tasks. */
function lineOf(page) {
  const [title, ...headings] = headingsOf(page);
  return `- [${title}](${page})${page.startsWith('docs/guides/') ? `: ${headings.join('; ')}` : ''}`;
}
