// Checks links in the documentation, and the names that it repeats from the code.
import { ERROR_CODES } from 'pulsework';
import { existsSync } from 'node:fs';
import { dirname, join } from 'node:path';
import { expect, it } from 'vitest';
import { buildDeadLetterMessage } from '../../src/core/outcome/dead-letter.js';
import { buildRetryLetterMessage } from '../../src/core/outcome/retry-letter.js';
import { VERSION } from '../../src/core/base/version.js';
import { anchorOf, codeSpans, firstColumn, sectionOf } from './markdown.js';
import { ROOT, repositoryFiles, textOf } from './source-files.js';

const documents = repositoryFiles.filter((path) => path.endsWith('.md'));

it('the error reference explains exactly the error codes that exist', () => {
  const explained = [...textOf('docs/reference/errors.md').matchAll(/^### `(\w+)`\n\n[^#\s]/gm)];

  expect(explained.map(([, code = '']) => code).toSorted()).toEqual(Object.keys(ERROR_CODES).toSorted());
});

it('VERSION is the version of package.json', () => {
  expect(VERSION).toBe((JSON.parse(textOf('package.json')) as { version: string }).version);
});

it('relative links in the documentation point to existing files and headings', () => {
  const links = documents.flatMap((from) =>
    [...textOf(from).matchAll(/\]\((?!https?:)([^)#]*)(?:#([^)]+))?\)/g)].map(([link, path = '', title]) => {
      const to = path === '' ? from : join(dirname(from), path);
      const titles = title === undefined || !existsSync(join(ROOT, to)) ? [] : titlesOf(textOf(to));
      return {
        link: `${from}: ${link}`,
        leads: existsSync(join(ROOT, to)) && (title === undefined || titles.includes(title)),
      };
    }),
  );

  expect(links.filter(({ leads }) => !leads)).toEqual([]);
  expect(links.length).toBeGreaterThan(20);
});

/** The link anchors of all headings. */
function titlesOf(text: string): readonly string[] {
  return [...text.matchAll(/^#+ (.*)$/gm)].map(([, title = '']) => anchorOf(title));
}

it('the format reference lists exactly the properties of retry messages and dead letters', () => {
  // A message from a segment gets one more property.
  const topic = 'topic://a/b/orders/0000-ffff-0';
  const id = { ledgerId: 1, entryId: 2, partition: -1, batchIndex: -1, batchSize: 0, topic };
  const rest = { publishTimeMs: 0, redeliveryCount: 0, connection: 1 };
  const message = { id, payload: null, properties: {}, ...rest };
  const error = new Error('declined', { cause: new Error('no answer') });
  const times = { publishTimeMs: 0, firstFailureMs: 0, lastFailureMs: 0 };
  const where = { originTopic: id.topic, originId: '1:2:-1', handler: 'h', subscription: 's', host: 'x', processId: 1 };
  const why = { cause: 'poison', failure: { reason: 'declined', error }, attempt: 1, redact: undefined } as const;
  // A message with an earlier origin gets the most properties.
  const failedBefore = { ...message, properties: { ORIGIN_MESSAGE_ID: '1:1:-1' } };
  const dead = buildDeadLetterMessage(failedBefore, {
    ...where,
    ...why,
    ...times,
    originSegment: 0,
    maxMessageBytes: 1_000_000,
  });
  const again = buildRetryLetterMessage(message, undefined, {
    subscription: 's',
    failedAttemptCount: 1,
    delayMs: 1,
    now: 0,
    firstFailureMs: 0,
  });
  const listed = (heading: string): string[] =>
    firstColumn(sectionOf('docs/reference/message-formats.md', heading)).toSorted();

  expect(listed('Dead letters')).toEqual(Object.keys(dead.properties).toSorted());
  expect(listed('Retry topic messages')).toEqual(Object.keys(again.properties).toSorted());
});

it('source paths in the contributor documentation exist', () => {
  const paths = documents
    .filter((path) => path === 'CONTRIBUTING.md' || path.startsWith('docs/internals/'))
    .flatMap((path) => codeSpans(textOf(path)))
    .filter((code) => /^(src|test|bench|scripts|docs)\/[\w./-]+$/.test(code));

  expect(paths).toContain('src/core');
  expect(paths.filter((path) => !existsSync(join(ROOT, path)))).toEqual([]);
});
