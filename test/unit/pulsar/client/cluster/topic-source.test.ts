// The partitions in a list of topics.
import { expect, it } from 'vitest';
import { expandPartitions, countListedPartitions } from '../../../../../src/pulsar/client/cluster/topic-source.js';

const full = (local: string): string => `persistent://public/default/${local}`;

it('a topic list that names only some partitions of a topic is expanded to all its partitions, without duplicates', () => {
  const listed = [full('a'), full('b-partition-0'), full('b-partition-2'), full('b'), full('c-partition-0')];

  expect(countListedPartitions(listed)).toEqual(
    new Map([
      [full('b'), 2],
      [full('c'), 1],
    ]),
  );
  expect(
    expandPartitions(
      listed,
      new Map([
        [full('b'), 3],
        [full('c'), 0],
      ]),
    ),
  ).toEqual([full('a'), full('b-partition-0'), full('b-partition-1'), full('b-partition-2'), full('c-partition-0')]);
});
