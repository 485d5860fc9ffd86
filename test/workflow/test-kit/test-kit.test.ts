// Step stubs in the workflow test kit, and its errors for common mistakes.
import { consoleLogger, minutes, poison } from 'pulsework';
import { replayHistory, testWorkflow, workflowCrashes } from 'pulsework/testing';
import { defineWorkflow } from 'pulsework/workflow';
import { describe, expect, it } from 'vitest';
import { z } from 'zod';

const START = { id: '1', input: null };

function booking(result: z.ZodType = z.unknown(), version = 1) {
  return defineWorkflow({
    name: 'booking',
    version,
    input: z.null(),
    result,
    async run(flow) {
      await flow.step('book-hotel', () => 'h-1', { compensate: () => 'the real one' });
      await flow.sleep('a while', minutes(1));
      return flow.step('charge-card', () => 'ch-1');
    },
  });
}

describe('step stubs passed to testWorkflow', () => {
  async function warningsWith(steps: Readonly<Record<string, () => unknown>>) {
    const warnings: unknown[] = [];
    const warn = (message: string, fields: unknown): void => void warnings.push(message, fields);
    const test = await testWorkflow(booking(), {
      steps,
      logger: Object.assign(consoleLogger({ level: 'silent' }), { warn }),
    });
    await test.start(booking(), START);
    await test.ended(booking(), '1');
    await test.restart();
    await test.close();
    return warnings;
  }

  it('that match no step cause one warning, which lists the unstubbed steps', async () => {
    expect(await warningsWith({ 'charge-crad': () => 1, 'book-hotel': () => 2 })).toEqual([
      'testWorkflow: some stubs in "steps" matched no step while other steps ran unstubbed; check the names',
      { replacedNothing: 'charge-crad', ranAsTheyAre: 'charge-card' },
    ]);
  });

  it('cause no warning if every step is stubbed or every stub is used', async () => {
    expect(await warningsWith({ 'charge-card': () => 1, 'book-hotel': () => 2, 'send-mail': () => 3 })).toEqual([]);
    expect(await warningsWith({ 'charge-card': () => 1 })).toEqual([]);
  });

  it('replace a compensation under the name `undo NAME`', async () => {
    const undone: string[] = [];
    const steps = {
      'charge-card': () => poison('stolen'),
      'undo book-hotel': () => void undone.push('undone'),
    };
    await using test = await testWorkflow(booking(), { steps });
    await test.start(booking(), START);
    await expect(test.result(booking(), '1')).rejects.toThrow('stolen');
    expect(undone).toEqual(['undone']);
  });
});

describe('replayHistory', () => {
  async function historyOf() {
    await using test = await testWorkflow(booking());
    await test.start(booking(), START);
    await test.ended(booking(), '1');
    return await test.history(booking(), '1');
  }

  it("rejects a result that the definition's schema no longer accepts", async () => {
    await expect(replayHistory(booking(z.number()), await historyOf())).rejects.toMatchObject({
      code: 'WORKFLOW_DIVERGED',
      message: expect.stringMatching(/the return value of the workflow does not match the "result" schema/) as unknown,
    });
    await replayHistory(booking(z.string()), await historyOf());
  });

  it('accepts a workflow that was cancelled in the queue of a limit, with an unread signal', async () => {
    const limited = defineWorkflow({
      name: 'limited',
      version: 1,
      input: z.null(),
      limits: { concurrency: 1 },
      run: (flow) => flow.signal('go'),
    });
    await using test = await testWorkflow(limited);
    await test.start(limited, START);
    await test.start(limited, { id: 'queued', input: null });
    await test.signal(limited, 'queued', 'go');
    await test.cancel(limited, 'queued');
    const history = await test.history(limited, 'queued');

    expect(history.record.status).toBe('cancelled');
    await expect(replayHistory(limited, history)).resolves.toBeUndefined();
  });

  it('rejects a history of another version, and an unparsed JSON string', async () => {
    const history = await historyOf();
    await expect(replayHistory(booking(z.unknown(), 2), history)).rejects.toThrow(
      'the history has version 1, but the definition has version 2; replay it with the matching definition',
    );
    await expect(replayHistory(booking(), JSON.stringify(history))).rejects.toThrow('pass JSON.parse(text)');
  });
});

it.each<[unknown, RegExp]>([
  [{ definitions: [booking()], events: [] }, /expected a function that returns the scenario, got an object/],
  [() => booking(), /"definitions" of the scenario must be an array, got undefined.*\n.*"events" of the scenario/s],
  [() => [booking()], /"scenario" must be an object/],
])(
  'workflowCrashes throws an explanatory error unless its argument is a function that returns definitions and events',
  async (given, message) => {
    const runs = workflowCrashes(given as Parameters<typeof workflowCrashes>[0]);
    await expect(runs.next()).rejects.toThrow(message);
  },
);

it('workflowCrashes reports why its worker did not start', async () => {
  const scenario = () => ({ definitions: [booking(z.unknown(), 0)], events: [] });
  const { value } = await workflowCrashes(scenario).next();
  expect(value?.run.violations).toEqual([expect.stringMatching(/the worker did not start: .*"version" must be/s)]);
});
