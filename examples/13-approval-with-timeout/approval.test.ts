// Tests the approval workflow in virtual time, and checks code changes against a saved history.
import { readFileSync } from 'node:fs';
import { days, hours } from 'pulsework';
import { replayHistory, testWorkflow, workflowCrashes, type CrashScenario } from 'pulsework/testing';
import { defineWorkflow, type WorkflowDefinition } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { expenseApproval, type Expense, type Office } from './approval.js';

const EXPENSE: Expense = { id: 'E-1', amount: 40 };
const START = { id: EXPENSE.id, input: EXPENSE };

/** Creates the workflow with one-day timeouts and a fake office that logs its calls. */
function office() {
  const log: string[] = [];
  const own: Office = {
    hold: async () => void log.push('held'),
    release: async () => void log.push('released'),
    ask: async (who) => void log.push(`asked ${who}`),
    remind: async (who) => void log.push(`reminded ${who}`),
    payOut: async () => void log.push('paid'),
    reclaim: async () => void log.push('reclaimed'),
  };
  return { log, approval: expenseApproval(own, days(1)) };
}

it('an expense is paid when the manager approves', async () => {
  const { log, approval } = office();
  await using test = await testWorkflow(approval);
  await test.start(approval, START);
  expect(await test.query(approval, 'E-1', 'asked')).toBe('manager');
  await test.signal(approval, 'E-1', 'decision', { by: 'manager', approved: true });

  expect(await test.result(approval, 'E-1')).toEqual({ by: 'manager', approved: true });
  expect(log).toEqual(['held', 'asked manager', 'paid']);
});

it("an unanswered approval is escalated to the director after a reminder, and still accepts the manager's late answer", async () => {
  const { log, approval } = office();
  await using test = await testWorkflow(approval);
  await test.start(approval, START);
  await test.advanceBy(days(1) - 1);
  expect(log.at(-1)).toBe('asked manager');
  await test.advanceBy(1);
  expect(log.at(-1)).toBe('reminded manager');
  await test.advanceBy(days(1));
  expect(await test.query(approval, 'E-1', 'asked')).toBe('director');
  await test.signal(approval, 'E-1', 'decision', { by: 'manager', approved: true });

  expect(await test.result(approval, 'E-1')).toMatchObject({ by: 'manager' });
  expect(log).toEqual(['held', 'asked manager', 'reminded manager', 'asked director', 'paid']);
});

it('the held money is released on rejection or timeout', async () => {
  const { log, approval } = office();
  await using test = await testWorkflow(approval);
  await test.start(approval, START);
  await test.start(approval, { id: 'E-2', input: EXPENSE });
  await test.signal(approval, 'E-1', 'decision', { by: 'manager', approved: false });
  await expect(test.result(approval, 'E-1')).rejects.toThrow(/rejected by manager/);
  const began = test.clock.now();

  await expect(test.result(approval, 'E-2')).rejects.toThrow(/nobody decided/);
  expect(test.clock.now() - began).toBeGreaterThan(days(4) - hours(1));
  expect(log.filter((line) => line === 'released')).toHaveLength(2);
  expect(log).not.toContain('paid');
});

it('an approved expense is paid even if the worker crashes at any broker or store call', async () => {
  const scenario = (): CrashScenario & { readonly log: readonly string[] } => {
    const { log, approval } = office();
    const decision = { signal: 'decision', payload: { by: 'manager', approved: true } };
    const events = [
      { afterMs: 1_000, workflow: approval, id: 'E-1', start: EXPENSE },
      { afterMs: hours(1), workflow: approval, id: 'E-1', ...decision },
    ];
    return { definitions: [approval], events, log };
  };
  for await (const { scenario: world, run } of workflowCrashes(scenario, { faults: ['process-gone'] })) {
    expect(run.violations).toEqual([]);
    expect(run.workflows.map(({ status }) => status)).toEqual(['completed']);
    expect([...new Set(world.log)]).toEqual(['held', 'asked manager', 'paid']);
  }
});

/** A history recorded with the current code, using `JSON.stringify(await workflows.history(approval, 'E-1'))`. */
const history: unknown = JSON.parse(readFileSync(new URL('history.json', import.meta.url), 'utf8'));

/** A changed workflow that checks the budget first. */
function changed(approval: WorkflowDefinition, isPatched: boolean): WorkflowDefinition {
  const { name, options, run } = approval;
  return defineWorkflow({
    name,
    ...options,
    ...(isPatched && { patches: { current: ['budget'] } }),
    async run(flow, input) {
      if (!isPatched || flow.patched('budget')) await flow.step('check budget', () => 'enough');
      return run(flow, input as never);
    },
  });
}

it('an incompatible code change is detected in replay and at runtime, and a patched change is accepted', async () => {
  const { log, approval } = office();
  const incompatible = changed(approval, false);
  const patched = changed(approval, true);
  const differs = /the history has step "hold", but the code requested step "check budget" \(command 0\)/;
  await using test = await testWorkflow(approval);
  await test.start(approval, START);

  await expect(replayHistory(approval, history)).resolves.toBeUndefined();
  await expect(replayHistory(incompatible, history)).rejects.toThrow(differs);
  await test.restart(incompatible);
  // The signal wakes the workflow, which then blocks. The signal is not lost.
  await test.signal(incompatible, 'E-1', 'decision', { by: 'manager', approved: true });
  expect(await test.describe(approval, 'E-1')).toMatchObject({
    status: 'blocked',
    error: { code: 'WORKFLOW_DIVERGED', message: expect.stringMatching(differs) as string },
  });

  await expect(replayHistory(patched, history)).resolves.toBeUndefined();
  await test.restart(patched);
  expect(await test.result(patched, 'E-1')).toMatchObject({ approved: true });
  await test.start(patched, { id: 'E-2', input: EXPENSE });
  expect(log).toEqual(['held', 'asked manager', 'paid', 'held', 'asked manager']);
  expect(test.steps).toContain('check budget');
});
