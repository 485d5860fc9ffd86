// The embedded broker frees the memory of topics that no longer exist.
import { setFlagsFromString } from 'node:v8';
import { runInNewContext } from 'node:vm';
import { describe, expect, it } from 'vitest';
import { TestBroker, message } from '../broker-kit.js';

setFlagsFromString('--expose-gc');
const collect = runInNewContext('gc') as () => void;

function heapBytes(): number {
  collect();
  return process.memoryUsage().heapUsed;
}

describe('the broker retains no memory', () => {
  const MANY = 20_000;
  const nameOf = (index: number): string => `${'x'.repeat(500)}-${index}`;

  it('for topic names that were only looked up', () => {
    const { broker } = new TestBroker();
    const before = heapBytes();
    for (let index = 0; index < MANY; index++) broker.hasTopic(nameOf(index));
    expect(heapBytes() - before).toBeLessThan(5_000_000);
    // Until here it is in use, and so is whatever it keeps.
    expect(broker.topics()).toEqual([]);
  });

  it('for deleted topics', async () => {
    const { broker } = new TestBroker();
    const before = heapBytes();
    for (let index = 0; index < MANY / 10; index++) {
      const name = nameOf(index).repeat(10);
      await broker.publish(name, message('x'));
      broker.deleteTopic(name);
    }
    expect(heapBytes() - before).toBeLessThan(5_000_000);
    // Until here it is in use, and so is whatever it keeps.
    expect(broker.topics()).toEqual([]);
  });
});
