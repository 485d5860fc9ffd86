// Credentials and payloads stay out of errors and logs.
import { inspect } from 'node:util';
import { defineHandler, fatal, jsonCodec, topic } from 'pulsework';
import { postgresOutbox } from 'pulsework/postgres';
import { pulsar } from 'pulsework/pulsar';
import { wire } from 'pulsework/wire';
import { expect, it, onTestFinished } from 'vitest';
import { safeLogger } from '../../../src/reporting/safe-logger.js';
import { World } from '../../support/fixtures/runtime-world.js';

const SECRET = 'hunter2';
const serviceUrl = 'pulsar://127.0.0.1:6650';

it.each(
  Object.entries({
    'a URL as the pool': () => postgresOutbox({ pool: `postgres://u:${SECRET}@127.0.0.1/db` as never }),
    'a URL as the options': () => postgresOutbox(`postgres://u:${SECRET}@127.0.0.1/db` as never),
    'a connection string as the options': () => postgresOutbox(`user=u password=${SECRET}` as never),
    'a token as wire authentication': () => wire({ serviceUrl, authentication: SECRET as never }),
    'a token as authentication data': () =>
      wire({ serviceUrl, authentication: { method: 'token', data: SECRET as never } }),
    'a token as pulsar authentication': () => pulsar({ serviceUrl, authentication: SECRET as never }),
    'a password in the service URL': () => pulsar({ serviceUrl: `pulsar://u:${SECRET}@127.0.0.1:6650` }),
    'invalid JSON': () => jsonCodec.decode(Buffer.from(`{"pin":${SECRET}}`)),
  }),
)('the error for %s omits the secret', (_, mistake) => {
  expect(mistake).toThrow(/must|Unexpected token/);
  expect(mistake).not.toThrow(SECRET);
});

it('a fatal error is redacted in the log and in runtime.closed', async () => {
  const world = new World();
  onTestFinished(() => world.end());
  const handle = () => fatal(new Error(`login ${SECRET} rejected`, { cause: new Error(SECRET) }));
  const handler = defineHandler({
    name: 'stop',
    source: topic('stop'),
    subscription: 's',
    redact: [/hunter2/],
    handle,
  });
  const runtime = await world.start({ handlers: [handler] });
  await world.publish('stop', 1);
  await world.clock.advanceBy(1_000);
  const shown = inspect([world.log, await runtime.closed.catch((error: unknown) => error)], { depth: null });
  expect(shown).toContain('asked to stop: login [redacted] rejected');
  expect(shown).not.toContain(SECRET);
});

it('the logger truncates a very long reason', () => {
  const { logger, log } = new World();
  safeLogger(logger).warn('workflow step failed', { reason: 'x'.repeat(1_000_000) });
  expect(log[0]?.fields['reason']).toMatch(/^x{100}.{0,5000}$/);
});
