// Starts a generated program directly, from a topic or from a schedule, with or without limits. None of these may
// change what the program does.
import { days, topic, type Runtime } from 'pulsework';
import { startOn, type Workflows } from 'pulsework/workflow';
import type { Program } from './program.js';

/** Options for the definition of the workflow "main". */
export function launchOptions({ timing }: Program) {
  const limit = { concurrency: 1, rate: { limit: 100, perMs: days(1) } };
  return {
    triggers: timing % 5 === 1 ? [startOn('starts', { id: () => '1' })] : [],
    limits: timing % 3 === 0 ? { ...limit, perKey: { ...limit, key: () => 'key' } } : undefined,
  };
}

/** @returns the workflow id */
export async function launch({ timing }: Program, runtime: Runtime, workflows: Workflows): Promise<string> {
  const input = { items: [1] };
  if (timing % 5 === 0) {
    await workflows.schedules.set('main', 'yearly', { cron: '0 0 1 7 *', input });
    return workflows.schedules.trigger('main', 'yearly');
  }
  await (timing % 5 === 1
    ? runtime.publisher(topic('starts')).publish(input)
    : workflows.start('main', { id: '1', input }));
  return '1';
}
