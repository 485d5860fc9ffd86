// Derives the sidebar from the README's "Documentation" section, so that the list of pages is written once.
import { headingsOf, listPages, sitePathOf, textOf } from './sources.mjs';

export function sidebar() {
  const section = /^## Documentation$(.*?)(?=^## |$(?!\n))/ms.exec(textOf('README.md'))?.[1];
  if (section === undefined) throw new Error('README.md needs a "Documentation" section, which defines the sidebar');
  const [introduction, ...tables] = section.split(/^(?=\| .*\|\n\|-)/m);
  const unlisted = listPages().filter((page) => page.startsWith('docs/') && !pagesIn(section).includes(page));
  return [
    { text: 'Start here', items: pagesIn(introduction).map(itemOf) },
    ...tables.map(groupOf),
    ...(unlisted.length === 0 ? [] : [{ text: 'More pages', items: unlisted.map(itemOf) }]),
  ];
}

/** The heading of a table's second column names the group, and each row is a subject in it. */
function groupOf(table) {
  const [[, text], ...rows] = [...table.matchAll(/^\| (.*?) \| (.*) \|$/gm)].map((row) => row.slice(1));
  return {
    text,
    items: rows.map(([subject, links]) => ({ text: subject, collapsed: true, items: pagesIn(links).map(itemOf) })),
  };
}

function pagesIn(text) {
  return [...text.matchAll(/\]\(([^)#:]+\.md)\)/g)].map(([, page]) => page);
}

function itemOf(page) {
  return { text: headingsOf(page)[0], link: sitePathOf(page) };
}
