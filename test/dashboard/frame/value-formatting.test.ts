// How values, numbers and times become text.
import * as fc from 'fast-check';
import { expect, it, vi } from 'vitest';
import { formatAge, formatBytes, formatDuration } from '../../../dashboard-ui/frame/format.js';
import { ValuePreviewCache } from '../../../src/tools/dashboard/http/value-preview-cache.js';
import { previewText, previewValue, renderValue } from '../../../src/tools/dashboard/value-preview.js';
import { parseLossless } from '../../../src/schemas/lossless-json-codec.js';

it('renderValue prints plain JSON as JSON.stringify does', async () => {
  await fc.assert(
    fc.property(fc.array(fc.jsonValue({ maxDepth: 4 })), (value) => {
      expect(renderValue(value, [/never matches/])).toEqual({
        text: JSON.stringify(value, null, 2),
        format: 'json',
        redacted: false,
      });
    }),
    { seed: 1 },
  );
});

it('a preview is the start of the download, and has its size', async () => {
  const value = [{}, [], 'é\\"[,:', { a: [1, { b: '\\' }] }];
  const whole = JSON.stringify(value, null, 2);

  for (let length = 0; length <= whole.length; length++) {
    expect(await previewValue(value, undefined, '', length)).toMatchObject({
      text: whole.slice(0, length),
      bytes: Buffer.byteLength(whole),
      truncated: length < whole.length,
    });
  }
});

it('a preview obeys a rule that matches across a long list, and leaves the value unchanged', async () => {
  const items = Array.from({ length: 2_500 }, (_, n) => n);
  const value = { items };

  const { text } = await previewValue(value, (json) => json.replace(JSON.stringify(items), ''), '', 30);

  expect(JSON.parse(text)).toEqual({ items: '[redacted]' });
  expect(value.items).toBe(items);
});

const circular: unknown[] = [];
circular.push(circular);

it.each([
  ['a bigint', { id: 2n ** 64n }, '{"id":18446744073709551616}'],
  ['an exact decimal', parseLossless('[0.10000000000000000001]', true), '[0.10000000000000000001]'],
  ['a Date', new Date(0), '"1970-01-01T00:00:00.000Z"'],
  ['a Map with string keys', new Map([['a', new Set([1])]]), '{"a":[1]}'],
  ['a Map with non-string keys', new Map([[1, NaN]]), '[[1,"NaN"]]'],
  ['nested bytes', [Buffer.from([0, 255])], '[{"base64":"AP8="}]'],
  ['binary bytes', Uint8Array.of(0, 255), 'AP8='],
  ['readable bytes', Buffer.from('héllo'), 'héllo'],
  ['a cycle', circular, '["[circular]"]'],
  ['undefined', undefined, 'undefined'],
])('renderValue renders %s', (_, value, text) => {
  expect(renderValue(value, undefined).text.replace(/\s/g, '')).toBe(text);
});

it.each([
  [/Bearer \S+/, { note: 'sent Bearer abc', id: 1 }, { note: 'sent [redacted]', id: 1 }],
  [/^a\nb$/, ['a\nb', 'c'], ['[redacted]', 'c']],
  [/\d{16}/, { card: 4111111111111111, id: 1 }, { card: '[redacted]', id: 1 }],
  [/^\d{16}$/, { card: 4111111111111111, id: 1 }, { card: '[redacted]', id: 1 }],
  [/"pin":\d+/, { user: { pin: 1234, id: 1 } }, { user: { pin: '[redacted]', id: 1 } }],
  [/"card": \{.*?\}/, { card: { cvc: 1 }, id: 1 }, { card: '[redacted]', id: 1 }],
  [/Bearer \w+|"card":\{.*?\}/, { card: { cvc: 1, by: 'Bearer a' }, id: 1 }, { card: '[redacted]', id: 1 }],
  [/\w+@\w+/, { 'ann@example': 1 }, { '[redacted]': '[redacted]' }],
  [/secret/, [Buffer.from('\0secret')], [{ base64: btoa('\0[redacted]') }]],
])('renderValue redacts %s and keeps the JSON valid', (pattern, value, expected) => {
  for (const redact of [[pattern], (text: string) => text.replace(new RegExp(pattern, 'g'), '[redacted]')]) {
    const { text, redacted } = renderValue(value, redact);

    expect(JSON.parse(text)).toEqual(expected);
    expect(redacted).toBe(true);
  }
});

it('redaction keeps the other JSON fields when its pattern also matches the replacement text', () => {
  const redact = (text: string): string => text.replace(/token=\S+/, 'token=***');

  expect(JSON.parse(renderValue({ call: { url: '/?token=abc', id: 1 } }, redact).text)).toEqual({
    call: { url: '/?token=***', id: 1 },
  });
});

it('renderValue hides everything when the redact function throws', () => {
  expect(renderValue({ secret: 4111 }, () => JSON.parse('') as string).text).not.toMatch(/secret|4111/);
});

it('renderValue renders a 5 MB string of escaped characters', () => {
  const value = ['"'.repeat(2_500_000)];

  expect(renderValue(value, undefined).text).toHaveLength(JSON.stringify(value, null, 2).length);
});

it('a redacted preview is cached until the value or the redaction rule changes', async () => {
  const previews = new ValuePreviewCache();
  const redact = vi.fn((text: string) => text);
  const value = Buffer.from('first value');
  await previews.previewOf('link', value, redact, 5);

  expect((await previews.previewOf('link', value, redact, 5)).text).toBe('first');
  expect(redact).toHaveBeenCalledOnce();
  expect((await previews.previewOf('link', 'other value', redact, 5)).text).toBe('other');
  expect((await previews.previewOf('link', value, [/first/], 5)).text).toBe('[reda');
});

it('truncation does not split a surrogate pair', () => {
  expect(previewText('a😀b', undefined, 2)).toBe('a…');
});

it('durations, ages and sizes are formatted correctly at unit boundaries', () => {
  expect([0.25, 999.7, 59_900, 90_000, 86_400_000].map(formatDuration)).toEqual([
    '0.25 ms',
    '1 s',
    '1 min',
    '1 min 30 s',
    '1 d',
  ]);
  expect([0, 90_000, -7_200_000].map(formatAge)).toEqual(['now', '1 min ago', 'in 2 h']);
  expect([0, 1_023, 1_536].map(formatBytes)).toEqual(['0 B', '1,023 B', '1.5 KiB']);
});
