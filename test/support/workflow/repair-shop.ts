// Workflows whose plain retry or fork does harm, and the world outside them.
import { poison } from 'pulsework';
import { defineWorkflow } from 'pulsework/workflow';
import { z } from 'zod';

export function createRepairShop() {
  const world = { isFixed: false, created: 0, servers: new Set<number>(), captures: [] as string[], holds: 0 };
  const remove = (server: number) => void world.servers.delete(server);
  /** The input names the step that fails. */
  const video = defineWorkflow({
    name: 'video',
    version: 1,
    input: z.enum(['render', 'announce']),
    async run(flow, broken) {
      const attempt = <T>(name: string, value: T) => (world.isFixed || name !== broken ? value : poison('down'));
      await flow.step('quote', () => 5);
      const server = await flow.step(
        'create server',
        () => (world.servers.add(++world.created), world.created),
        broken === 'announce' ? { compensate: remove } : {},
      );
      let result;
      try {
        result = await flow.step('render', () =>
          attempt('render', world.servers.has(server) ? 'rendered' : 'no server'),
        );
      } finally {
        await flow.step('delete server', () => remove(server), { onCancel: 'finish' });
      }
      await flow.step('announce', () => attempt('announce', true));
      return result;
    },
  });
  const settle = defineWorkflow({
    name: 'settle',
    version: 1,
    input: z.number(),
    signals: { unplugged: z.number() },
    async run(flow, rate) {
      if (rate === 0) return;
      await flow.step('hold', () => ++world.holds);
      const fee = await flow.step('fee', () => (world.isFixed ? 30 : 3_000));
      const units = await flow.signal('unplugged');
      await flow.step('capture', () => world.captures.push(`${flow.id} ${rate * units + fee}`));
    },
  });
  return { world, definitions: [video, settle] };
}
