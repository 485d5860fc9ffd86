// `instanceof` with the error classes of two copies of the package.
import type * as Core from 'pulsework';
import type * as Engine from 'pulsework/workflow';
import { expect, it, vi } from 'vitest';

/** A query string makes the test runner evaluate a module again. */
async function loadCopy(copy: string) {
  const base = await vi.importActual<typeof Core>(`../../../../src/core/base/errors.ts?${copy}`);
  const { WorkflowError } = await vi.importActual<typeof Engine>(
    `../../../../src/workflow/define/workflow-errors.ts?${copy}`,
  );
  return [base.PulseworkError, base.ConfigurationError, base.TransportError, WorkflowError] as const;
}

it("an error matches the other copy's class and base class, and no other class", async () => {
  const [Base, Configuration, Transport, Workflow] = await loadCopy('route');
  const page = await loadCopy('page');
  class Own extends page[0] {}
  const classesOf = (value: unknown) => [...page, Own].filter((each) => value instanceof each);

  expect(page[0]).not.toBe(Base);
  expect(classesOf(new Base('NOT_ALLOWED', ''))).toEqual([page[0]]);
  expect(classesOf(new Configuration([]))).toEqual([page[0], page[1]]);
  expect(classesOf(new Transport('NOT_ALLOWED', '', { retriable: false }))).toEqual([page[0], page[2]]);
  expect(classesOf(new Workflow('NOT_ALLOWED', ''))).toEqual([page[0], page[3]]);
  expect(classesOf(new Own('NOT_ALLOWED', ''))).toEqual([page[0], Own]);
  expect([new Error('other'), null, 'text', Object.create(null)].flatMap(classesOf)).toEqual([]);
});
