// The checks that the audits of the drills share. Each returns its problems as sentences.
import { listTopics, readTopic, type Cluster } from './cluster.js';

export function listed(problem: string, items: Iterable<string>, isWrong: (item: string) => boolean): string[] {
  const wrong = [...items].filter(isWrong);
  return wrong.length === 0 ? [] : [`${wrong.length} ${problem}, such as ${wrong.slice(0, 3).join(', ')}`];
}

export function notOnce(problem: string, expected: Iterable<string>, found: readonly string[]): string[] {
  return listed(problem, expected, (id) => found.filter((each) => each === id).length !== 1);
}

/** @param expected a dead letter topic that may have messages */
export async function letterProblems(cluster: Cluster, namespace: string, expected?: string): Promise<string[]> {
  const problems: string[] = [];
  for (const topic of await listTopics(cluster, namespace)) {
    if (!topic.endsWith('-DLQ') || topic === expected) continue;
    const orders = (await readTopic(cluster, topic)).map(({ orderId }) => orderId);
    problems.push(...listed(`messages are on ${topic}`, orders, () => true));
  }
  return problems;
}

export async function backlogProblems(cluster: Cluster, namespace: string): Promise<string[]> {
  const problems: string[] = [];
  for (const topic of await listTopics(cluster, namespace)) {
    for (const [name, { msgBacklog, consumers }] of Object.entries(
      (await cluster.broker.admin.stats(topic)).subscriptions,
    )) {
      if (msgBacklog > 0 && consumers.some(({ consumerName }) => consumerName.includes('@'))) {
        problems.push(`"${name}" on ${topic} has a backlog of ${msgBacklog}`);
      }
    }
  }
  return problems;
}
