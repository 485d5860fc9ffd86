// Derives the sidebar from docs/README.md, so that the list of pages is written once.
import { posix } from 'node:path';
import { headingsOf, listPages, sitePathOf, textOf } from './sources.mjs';

const INDEX = 'docs/README.md';

/** Each section of the index is a group. */
export function sidebar() {
  const sections = textOf(INDEX).split(/^## /m).slice(1);
  const listed = [INDEX, ...sections.flatMap(pagesIn)];
  const unlisted = listPages().filter((page) => page.startsWith('docs/') && !listed.includes(page));
  return [
    ...sections.map((section, index) => ({
      text: section.split(/\r?\n/)[0],
      collapsed: index > 0,
      items: pagesIn(section).map(itemOf),
    })),
    ...(unlisted.length === 0 ? [] : [{ text: 'More pages', items: unlisted.map(itemOf) }]),
  ];
}

function pagesIn(text) {
  return [...text.matchAll(/\]\(([^)#:]+\.md)\)/g)].map(([, path]) => posix.join(posix.dirname(INDEX), path));
}

function itemOf(page) {
  return { text: headingsOf(page)[0], link: sitePathOf(page) };
}
