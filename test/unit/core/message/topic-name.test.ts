import { describe, expect, it } from 'vitest';
import {
  deadLetterTopicName,
  fullTopicName,
  localName,
  namespaceProblem,
  partitionName,
  partitionOf,
  retryTopicName,
  withoutPartition,
} from '../../../../src/core/message/topic-name.js';
import { topic } from '../../../../src/core/message/topic.js';

describe('fullTopicName', () => {
  it.each([
    ['orders', 'persistent://public/default/orders'],
    ['acme/prod/orders', 'persistent://acme/prod/orders'],
    ['persistent://acme/prod/orders', 'persistent://acme/prod/orders'],
    ['non-persistent://acme/prod/orders', 'non-persistent://acme/prod/orders'],
    ['bestellungen-größe', 'persistent://public/default/bestellungen-größe'],
    ['__proto__', 'persistent://public/default/__proto__'],
  ])('expands %s to %s (S-41)', (name, full) => {
    expect(fullTopicName(name)).toBe(full);
  });

  it('puts a short name into the given namespace', () => {
    expect(fullTopicName('orders', 'acme/prod')).toBe('persistent://acme/prod/orders');
  });

  it('ignores the default namespace if the topic name already includes a namespace', () => {
    expect(fullTopicName('a/b/c', 'acme/prod')).toBe('persistent://a/b/c');
  });

  it.each([
    '',
    ' ',
    'a/b',
    'a/b/c/d',
    '/a',
    'a//c',
    'persistent://a',
    'persistent://a/b',
    'http://a/b/c',
    'segment://a/b/c',
  ])('rejects %j with the reason (S-41)', (name) => {
    expect(() => fullTopicName(name)).toThrow(
      expect.objectContaining({
        code: 'TOPIC_NAME_INVALID',
        message: expect.stringMatching(/is not valid: ./) as string,
      }),
    );
  });

  it('rejects a non-string', () => {
    expect(() => fullTopicName(undefined as never)).toThrow(/topic name undefined is not valid: it must be a string/);
  });
});

describe('namespaces', () => {
  it('must be tenant/namespace', () => {
    expect(namespaceProblem('acme/prod')).toBeUndefined();
  });

  it.each(['acme', 'a/b/c', '/b', 'a/', 'a b/c', '', 5, undefined])('of the form %j are rejected', (namespace) => {
    expect(namespaceProblem(namespace)).toMatch(/^"namespace" must be "tenant\/namespace", got /);
  });
});

describe('partition names', () => {
  it.each([
    ['persistent://a/b/t-partition-0', 0],
    ['persistent://a/b/t-partition-12', 12],
    ['persistent://a/b/t', -1],
    ['persistent://a/b/t-partition-01', -1],
    ['persistent://a/b/t-partition--1', -1],
    ['persistent://a/b/t-partition-', -1],
    ['persistent://a/b/t-partition-1-DLQ', -1],
  ])('%s is partition %i (S-40)', (topic, partition) => {
    expect(partitionOf(topic)).toBe(partition);
  });

  it('partitionName appends the partition suffix', () => {
    expect(partitionName('persistent://a/b/t', 3)).toBe('persistent://a/b/t-partition-3');
  });

  it("partitionName leaves a partition's name unchanged (S-40)", () => {
    expect(partitionName('persistent://a/b/t-partition-1', 3)).toBe('persistent://a/b/t-partition-1');
  });

  it('withoutPartition removes only the last suffix', () => {
    expect(withoutPartition('t-partition-1-partition-2')).toBe('t-partition-1');
  });
});

describe("topic names derived from another topic's name", () => {
  it('end in -<subscription>-DLQ or -RETRY as in the Java client, without the partition suffix (D-08)', () => {
    expect(deadLetterTopicName('persistent://a/b/t-partition-4', 'billing')).toBe('persistent://a/b/t-billing-DLQ');
    expect([deadLetterTopicName(topic('t'), 'billing'), retryTopicName(topic('t'), 'billing')]).toEqual([
      't-billing-DLQ',
      't-billing-RETRY',
    ]);
  });

  it('include localName(), the last part of the full topic name', () => {
    expect([localName('persistent://a/b/orders'), localName('orders')]).toEqual(['orders', 'orders']);
  });
});
