// Copies the repository's Markdown into `pages`, checks its links, and builds it with VitePress.
import { cpSync, mkdirSync, rmSync, writeFileSync } from 'node:fs';
import { dirname, join } from 'node:path';
import process from 'node:process';
import { build } from 'vitepress';
import { resolveLinks } from './links.mjs';
import { llmsText } from './llms-text.mjs';
import { writeRedirects } from './redirects.mjs';
import { ROOT, SITE, listPages, sitePathOf } from './sources.mjs';

const PAGES = join(SITE, 'pages');

rmSync(PAGES, { recursive: true, force: true });
const problems = [];
for (const page of listPages()) {
  const { text, downloads, deadLinks } = resolveLinks(page);
  const copy = join(PAGES, sitePathOf(page));
  mkdirSync(dirname(copy), { recursive: true });
  writeFileSync(copy, text);
  for (const [file, sitePath] of downloads) cpSync(join(ROOT, file), join(PAGES, 'public', sitePath));
  problems.push(...deadLinks.map((link) => `${page}: dead link to ${link}`));
}

if (problems.length === 0) {
  await build(SITE);
  writeRedirects(join(SITE, 'dist'));
  writeFileSync(join(SITE, 'dist/llms.txt'), llmsText());
  for (const page of listPages()) cpSync(join(ROOT, page), join(SITE, 'dist', page));
} else {
  console.error(problems.join('\n'));
  process.exitCode = 1;
}
