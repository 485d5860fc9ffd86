// Whoever has a token can answer its callback, so a read-only dashboard shows none.
import { Workflows, defineWorkflow, memoryWorkflowStore } from 'pulsework/workflow';
import { describe, expect, it, vi } from 'vitest';
import { z } from 'zod';
import { hideTokens } from '../../../src/tools/dashboard/http/hidden-tokens.js';
import { createToken } from '../../../src/workflow/events/callback-tokens.js';
import { TOKEN, startWorker } from '../server-kit.js';

it.each([true, false])('with readOnly %s, the routes hide or show a token', async (readOnly) => {
  let secret = '';
  const job = defineWorkflow({
    name: 'job',
    version: 1,
    input: z.null(),
    async run(flow) {
      const { token, result } = await flow.callback('approval');
      flow.setAttributes({ link: token });
      await flow.step('ask', () => `https://example.com/Zürich/${token}`);
      await flow.step('tell', () => void (secret = token.slice(-24)));
      return result;
    },
  });
  const { plugin, runtime } = await startWorker({ token: TOKEN, readOnly });
  const workflows = await Workflows.start({ runtime, store: memoryWorkflowStore(), definitions: [job] });
  await workflows.start(job, { id: 'a', input: null });
  await vi.waitUntil(() => secret, 60_000);
  for (const route of ['export?', 'export?download=history', 'show?', 'span?run=1&index=1']) {
    const response = await fetch(`${plugin.url}api/workflows/${route}&name=job&id=a`, {
      headers: { 'x-pulsework-token': TOKEN },
    });
    const text = await response.text();
    expect([route, text.includes(secret), text.includes('*'.repeat(24))]).toEqual([route, !readOnly, readOnly]);
  }
});

it.each(['a', 'ab', 'abc', 'Zürich "]\\'])(
  'the token of workflow %j is hidden in a word, in bytes and when it is cut short',
  (id) => {
    const token = createToken({ name: 'job', id });
    const forms = (text: string) => [
      `é WyJ_approve-${text}${text}-now`,
      `${text.slice(0, -1)}…`,
      JSON.stringify({ base64: Buffer.from(`\0${text}`).toString('base64') }),
    ];
    expect(forms(token).map((text) => hideTokens(text).toString())).toEqual(
      forms(token.slice(0, -24) + '*'.repeat(24)),
    );
  },
);

it.each(['WyIa', 'WyJ', Buffer.from('["a","').toString('base64url')])(
  'a text that repeats %s is decoded only a few times, and the token at its end is hidden',
  (start) => {
    const token = createToken({ name: 'job', id: 'a' });
    const text = start.repeat(1_000) + token;
    const decoding = vi.spyOn(Buffer, 'from');
    const hidden = hideTokens(text).toString();
    const decodedLength = decoding.mock.calls.reduce((sum, [input]) => sum + (input as string).length, 0);
    decoding.mockRestore();

    expect(hidden.slice(-24)).toBe('*'.repeat(24));
    expect(decodedLength).toBeLessThan(20 * text.length);
  },
);

// The standard alphabet encodes these notes with a "/" or "+".
it.each(['???', 'a???', 'ab???', '~~~'])(
  'a token is hidden in base64 that follows a dot and has the note %j',
  (note) => {
    const token = createToken({ name: 'job', id: 'a' });
    const cookieWith = (text: string) => `v1.${Buffer.from(JSON.stringify({ note, token: text })).toString('base64')}`;

    expect(hideTokens(cookieWith(token)).toString()).toBe(cookieWith(token.slice(0, -24) + '*'.repeat(24)));
  },
);

describe('a JWT', () => {
  const token = createToken({ name: 'job', id: 'a' });
  const masked = token.slice(0, -24) + '*'.repeat(24);
  const encode = (value: object) => Buffer.from(JSON.stringify(value)).toString('base64url');
  const linkWith = (claims: object) =>
    `https://example.com/approve?jwt=${encode({ alg: 'HS256' })}.${encode(claims)}.${'sig-_'.repeat(9)}`;

  // Only the URL-safe alphabet has the "_" and "-" that encode these claims.
  it.each(['', '???', 'a???', 'ab???', '~~~', 'Zürich ???'])('hides a token that follows the claim %j', (note) => {
    expect(hideTokens(linkWith({ note, token })).toString()).toBe(linkWith({ note, token: masked }));
  });

  it('hides a token when it is inside a binary value', () => {
    const bodyWith = (text: string) =>
      JSON.stringify({ base64: Buffer.from(linkWith({ note: '???', token: text })).toString('base64') });

    expect(hideTokens(bodyWith(token)).toString()).toBe(bodyWith(masked));
  });

  it('is unchanged if it has no token', () => {
    const link = linkWith({ note: '???', subject: 'a customer with a long enough name' });

    expect(hideTokens(link).toString()).toBe(link);
  });
});
