// Turns links that work on GitHub into links that work on the site, and finds those that lead nowhere.
import GithubSlugger from 'github-slugger';
import { existsSync, statSync } from 'node:fs';
import { join, posix } from 'node:path';
import { ROOT, headingsOf, listPages, sitePathOf, textOf } from './sources.mjs';

/** Code is matched too, so that a link inside it is left alone. */
const CODE_OR_LINK = /^```.*?^```$|`[^`\n]+`|\]\((?![a-z]+:)([^)#\s]*)(#[^)\s]+)?\)/gms;
const IMAGE = /\.(png|svg)$/;

const anchorsByPage = new Map(
  listPages().map((page) => {
    const slugger = new GithubSlugger();
    return [page, headingsOf(page).map((heading) => `#${slugger.slug(heading)}`)];
  }),
);

/** Returns the page's new text, the other files that it links to with their site paths, and its dead links. */
export function resolveLinks(page) {
  const downloads = new Map();
  const deadLinks = [];
  const text = textOf(page).replace(CODE_OR_LINK, (match, path, anchor = '') => {
    if (path === undefined) return match;
    const file = path === '' ? page : fileAt(posix.join(posix.dirname(page), path));
    const anchors = anchorsByPage.get(file);
    const isAlive = anchor === '' ? existsSync(join(ROOT, file)) : anchors?.includes(anchor);
    if (!isAlive) {
      deadLinks.push(path + anchor);
      return match;
    }
    if (anchors !== undefined) return `](${sitePathOf(file)}${anchor})`;
    // Browsers would download a source file, and VitePress would take LICENSE for a page.
    downloads.set(file, IMAGE.test(file) || file.endsWith('.json') ? `/${file}` : `/${file}.txt`);
    return `](${downloads.get(file)})`;
  });
  return { text, downloads, deadLinks };
}

/** GitHub shows a folder's README. */
function fileAt(path) {
  const isFolder = statSync(join(ROOT, path), { throwIfNoEntry: false })?.isDirectory();
  return isFolder ? posix.join(path, 'README.md') : path;
}
