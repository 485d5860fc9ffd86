// A worker stores more events of a topic at once if its store groups them.
import { topic } from 'pulsework';
import { postgresWorkflowStore } from 'pulsework/postgres';
import { embedded } from 'pulsework/embedded';
import { startApplication } from 'pulsework/operations';
import { defineWorkflow, workflowEvents } from 'pulsework/workflow';
import { expect, vi } from 'vitest';
import { z } from 'zod';
import { test } from '../../support/servers/postgres/postgres-test.js';
import { gate } from '../../support/workflow/fleet-tools.js';
import { SILENT_LOGGER } from '../../support/workflow/worker-parts.js';

const job = defineWorkflow({ name: 'job', version: 1, input: z.null(), run: () => Promise.resolve() });

test.for([
  { count: 64, kind: 'plain' },
  { count: 16, kind: 'wrapped' },
])('a $kind PostgreSQL store receives $count events at once', async ({ count, kind }, { postgres }) => {
  const plain = postgresWorkflowStore({ pool: postgres.pool, schema: postgres.schema });
  const wrapped = new Proxy(plain, {
    get(target, name): unknown {
      const member: unknown = Reflect.get(target, name);
      return typeof member === 'function' ? member.bind(target) : member;
    },
  });
  const { opened, open } = gate();
  const start = plain.start.bind(plain);
  let startCount = 0;
  plain.start = async (key, ...rest) => {
    if (key.name === 'job') {
      startCount += 1;
      await opened;
    }
    return start(key, ...rest);
  };
  const workflows = { store: kind === 'plain' ? plain : wrapped, definitions: [job] };
  const { runtime } = await startApplication({ logger: SILENT_LOGGER, workflows }, embedded());
  try {
    const publisher = runtime.publisher(topic<object>(workflowEvents('job').name));
    for (let n = 0; n < 100; n++) {
      await publisher.publish({ v: 1, id: `${n}`, kind: 'start', input: null }, { key: `${n}` });
    }

    await vi.waitUntil(() => startCount >= count, { timeout: 30_000 });
    await plain.get({ name: 'job', id: '0' });
    expect(startCount).toBe(count);
  } finally {
    open();
    await runtime.close();
  }
});
