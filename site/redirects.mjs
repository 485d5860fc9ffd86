// Writes a redirect at the address of each removed page, so that links from elsewhere keep working.
import { mkdirSync, readFileSync, writeFileSync } from 'node:fs';
import { dirname, join, posix } from 'node:path';
import { SITE } from './sources.mjs';

export function writeRedirects(folder) {
  const movedPages = JSON.parse(readFileSync(join(SITE, 'moved-pages.json'), 'utf8'));
  for (const [from, to] of Object.entries(movedPages)) {
    const target = posix.relative(posix.dirname(from), to).replace('.md', '.html');
    const file = join(folder, from.replace('.md', '.html'));
    mkdirSync(dirname(file), { recursive: true });
    writeFileSync(file, redirectTo(target));
  }
}

/** The target is relative, so it works under any base path. */
function redirectTo(target) {
  return `<!doctype html>
<meta charset="utf-8">
<title>This page has moved</title>
<meta http-equiv="refresh" content="0; url=${target}">
<p>This page has <a href="${target}">moved</a>.</p>
`;
}
