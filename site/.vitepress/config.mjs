// The site's settings. SITE_BASE is the path under which it is published, such as /pulsework.
import { slug } from 'github-slugger';
import process from 'node:process';
import { defineConfig } from 'vitepress';
import { search } from '../search.mjs';
import { sidebar } from '../sidebar.mjs';

export default defineConfig({
  title: 'Pulsework',
  description: 'Message handlers and durable workflows on Apache Pulsar',
  base: `${process.env.SITE_BASE ?? ''}/`.replace(/\/+$/, '/'),
  srcDir: 'pages',
  outDir: 'dist',
  // Without an icon, browsers request /favicon.ico.
  head: [['link', { rel: 'icon', href: 'data:,' }]],
  markdown: { anchor: { slugify: slug }, attrs: { disable: true }, config: renderLikeGitHub },
  // The search index is one large file, which loads only when someone searches.
  vite: { build: { chunkSizeWarningLimit: 2_000 } },
  themeConfig: {
    nav: [
      { text: 'Tutorial', link: '/docs/getting-started' },
      { text: 'Manual', link: '/docs/' },
      { text: 'Examples', link: '/examples/' },
      // TypeDoc writes these pages, so the site's router must not handle the link.
      { text: 'API reference', link: '/api/index.html', target: '_self' },
      { text: 'Changelog', link: '/CHANGELOG' },
    ],
    sidebar: sidebar(),
    outline: [2, 3],
    search,
  },
});

/** Draws Mermaid blocks, and stops Vue from evaluating `{{ }}` in inline code. */
function renderLikeGitHub({ renderer: { rules }, utils: { escapeHtml } }) {
  const { fence } = rules;
  rules.fence = (tokens, index, ...rest) =>
    tokens[index].info === 'mermaid'
      ? `<MermaidDiagram source="${escapeHtml(tokens[index].content)}" />`
      : fence(tokens, index, ...rest);
  rules.code_inline = (tokens, index) => `<code v-pre>${escapeHtml(tokens[index].content)}</code>`;
}
