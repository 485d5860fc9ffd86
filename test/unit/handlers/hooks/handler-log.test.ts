// A handler's log limits repeated lines and hides secrets.
import { describe, expect, it } from 'vitest';
import { HandlerLog } from '../../../../src/handlers/hooks/handler-log.js';
import { FakeClock } from '../../../../src/testing.js';
import { seconds, type LogFields } from '../../../../src/index.js';

class Lines {
  readonly clock = new FakeClock();
  readonly lines: { readonly level: string; readonly message: string; readonly fields: LogFields | undefined }[] = [];
  readonly log: HandlerLog;

  constructor(options: { maxRepeats?: number; redact?: readonly RegExp[] } = {}) {
    const at = (level: string) => (message: string, fields?: LogFields) =>
      void this.lines.push({ level, message, fields });
    const logger = { debug: at('debug'), info: at('info'), warn: at('warn'), error: at('error') };
    const { maxRepeats = 3, redact } = options;
    this.log = new HandlerLog({ logger, handler: 'h', redact, maxRepeatedLines: maxRepeats, clock: this.clock });
  }

  get messages(): string[] {
    return this.lines.map(({ message }) => message);
  }
}

describe('repeated log lines', () => {
  it('are written up to the limit, and the suppressed count is logged after 10 s', async () => {
    const { log, lines, clock } = new Lines();
    for (let i = 0; i < 10; i++) log.warn('receiving failed');
    expect(lines).toHaveLength(3);

    await clock.advanceBy(seconds(10));
    expect(lines[3]).toEqual({
      level: 'warn',
      message: 'suppressed repeated log lines',
      fields: { handler: 'h', line: 'warn receiving failed', notWritten: 7 },
    });
    log.warn('receiving failed');
    expect(lines).toHaveLength(5);
    expect(clock.pendingTimers).toEqual([]);
  });

  it('are limited separately per message, level and error class', () => {
    class Other extends Error {}
    const lines = new Lines({ maxRepeats: 1 });
    lines.log.error('a', { error: new Error('1') });
    lines.log.error('a', { error: new Error('2') });
    lines.log.error('a', { error: new Other('1') });
    lines.log.error('b');
    lines.log.warn('b');
    expect(lines.messages).toEqual(['a', 'a', 'b', 'b']);
  });

  it('are all written, without rate limiting or a pending timer, after the logger is closed', () => {
    const { log, lines, clock } = new Lines({ maxRepeats: 1 });
    for (let i = 0; i < 3; i++) log.warn('a');
    log.close();
    for (let i = 0; i < 3; i++) log.warn('a');
    expect(lines.map(({ message }) => message)).toEqual(['a', 'suppressed repeated log lines', 'a', 'a', 'a']);
    expect(clock.pendingTimers).toEqual([]);
  });

  it('are not limited at debug level or with an infinite limit', () => {
    const limited = new Lines({ maxRepeats: 1 });
    const unlimited = new Lines({ maxRepeats: Infinity });
    for (let i = 0; i < 500; i++) {
      limited.log.debug('a');
      unlimited.log.error('a');
    }
    expect([limited.lines.length, unlimited.lines.length]).toEqual([500, 500]);
  });

  it('have their suppressed count logged on close, and leave no timer', () => {
    const { log, lines, clock } = new Lines({ maxRepeats: 1 });
    for (let i = 0; i < 5; i++) log.info('a');
    log.close();
    expect(lines.at(-1)?.fields).toMatchObject({ notWritten: 4 });
    expect(clock.pendingTimers).toEqual([]);
  });

  it("are tracked for a bounded number of distinct lines, and an evicted line's suppressed count is logged", () => {
    const { log, lines } = new Lines({ maxRepeats: 1 });
    log.error('first');
    log.error('first');
    for (let i = 0; i < 1_000; i++) log.error(`kind ${i}`);
    expect(lines.filter(({ message }) => message.startsWith('suppressed repeated'))).toHaveLength(1);
  });
});

describe('log redaction', () => {
  const secret = /pw=\w+/;

  it('removes secrets from reasons, errors and their causes', () => {
    const { log, lines } = new Lines({ redact: [secret] });
    const error = new Error('login pw=abc', { cause: new Error('pw=def') });
    log.error('delivery dead-lettered', { reason: 'pw=abc', error, attempt: 1 });
    expect(JSON.stringify(lines)).not.toMatch(secret);
    expect(lines[0]?.fields).toMatchObject({
      attempt: 1,
      reason: '[redacted]',
      error: { name: 'Error', message: 'login [redacted]', causes: 'Error: [redacted]' },
    });
  });

  it('passes an error through unchanged when there are no rules', () => {
    const { log, lines } = new Lines();
    const error = new Error('x');
    log.error('a', { error });
    expect(lines[0]?.fields?.['error']).toBe(error);
  });
});

describe('long log fields', () => {
  it('are truncated, with or without redaction', () => {
    const reason = 'x'.repeat(1e6);
    const plain = new Lines();
    const redacting = new Lines({ redact: [/y+/g] });
    plain.log.error('a', { reason });
    redacting.log.error('a', { reason, error: new Error(reason) });
    expect(String(plain.lines[0]?.fields?.['reason'])).toHaveLength(2_048);
    const { reason: shown, error } = redacting.lines[0]?.fields ?? {};
    expect([String(shown).length, (error as Error).message.length, (error as Error).stack?.length]).toEqual([
      2_048, 2_048, 8_192,
    ]);
  });
});
