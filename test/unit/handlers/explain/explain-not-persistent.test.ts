// The output of explain() for handlers of non-persistent topics.
import { describe, expect, it } from 'vitest';
import {
  defineHandler,
  explain,
  fixedBackoff,
  seconds,
  success,
  topic,
  type HandlerDefinition,
  type HandlerExplanation,
  type HandlerOptions,
} from '../../../../src/index.js';

const fleeting = 'non-persistent://public/default/ticks';

function explained(source: HandlerDefinition['source'], more: Partial<HandlerOptions> = {}): HandlerExplanation {
  const redelivery = { maxDeliveries: 2, backoff: fixedBackoff(seconds(1)) };
  const worker = defineHandler({
    name: 'worker',
    source,
    subscription: 's',
    redelivery,
    ...more,
    handle: () => success(),
  });
  return explain([worker]).handlers[0]!;
}

/** The line of the text under one of its names. */
function line(name: string, { text }: HandlerExplanation): string | undefined {
  return new RegExp(`^  ${name} +(.*)$`, 'm').exec(text)?.[1];
}

const consequences = ({ crashes }: HandlerExplanation): readonly string[] =>
  crashes.map(({ consequence }) => consequence);

describe('the explain() report for a handler on non-persistent topics', () => {
  it('says that delays wait in memory and that a crash loses the message', () => {
    const worker = explained(fleeting);
    expect(worker).toMatchObject({ keptByBroker: 'none', waits: [{ strategies: ['local'] }] });
    expect(line('waits', worker)).toBe('after delivery 1: 1 s, kept in memory');
    expect(line('deliverAt', worker)).toBe(
      'the delivery time is ignored, because brokers do not delay messages on non-persistent topics',
    );
    expect(line('deliverAt', explained(fleeting, { delayedDelivery: 'client' }))).toBe(
      'the worker keeps a delayed message in memory until it is due',
    );
    expect(consequences(worker)).toEqual(['the message is lost because the broker does not store it']);
  });

  it('says that a retry waits as a delayed nack or in memory if only some topics are non-persistent', () => {
    const worker = explained([topic('jobs'), topic(fleeting)]);
    expect(worker.keptByBroker).toBe('some');
    expect(line('waits', worker)).toBe('after delivery 1: 1 s, delayed nack or kept in memory');
    expect(consequences(worker).length).toBeGreaterThan(5);
    expect(consequences(worker).at(-1)).toBe('the message is lost because the broker does not store it');
  });

  it.each([
    [/non-persistent:\/\/public\/default\/t.*/, 'none'],
    [/t.*/, 'all'],
  ])('uses the scheme of the topic pattern %s to tell whether the broker stores messages', (pattern, keptByBroker) => {
    expect(explained({ pattern }).keptByBroker).toBe(keptByBroker);
  });
});
