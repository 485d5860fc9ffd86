// The AsyncAPI document describes the events that other services publish to a workflow.
import { aesGcmCodec } from 'pulsework';
import { asyncApiDocument, type PulseworkConfig } from 'pulsework/operations';
import { testFleet } from 'pulsework/testing';
import { Signal, Workflow, defineWorkflow, memoryWorkflowStore, type WorkflowsOptions } from 'pulsework/workflow';
import { expect, it } from 'vitest';
import { z } from 'zod';

type Definitions = WorkflowsOptions['definitions'];
type JsonSchema = Parameters<typeof z.fromJSONSchema>[0];

const run = async (): Promise<void> => undefined;
const Parcel = z.object({ parcel: z.string() });
const signals = { scanned: z.object({ dock: z.int() }), nudged: z.string().optional() };
const deliver = defineWorkflow({ name: 'deliver', version: 2, input: Parcel, signals, run });
const formerDeliver = defineWorkflow({ name: 'deliver', version: 1, input: z.int(), signals: { lost: z.int() }, run });

function documentOf(definitions: Definitions, config: PulseworkConfig = {}) {
  const workflows = { store: memoryWorkflowStore(), definitions };
  return asyncApiDocument({ ...config, workflows }, { title: 'Parcels', version: '1' }) as {
    components: { messages: Record<string, { payload: JsonSchema }> };
  };
}

function describes(definitions: Definitions, fields: object): boolean {
  const { payload } = documentOf(definitions).components.messages['pulsework-workflow-deliver']!;
  return z.fromJSONSchema(payload).safeParse({ v: 1, id: 'A-1', ...fields }).success;
}

const signal = (name: string, payload?: unknown) => ({
  kind: 'signal',
  eventId: 'e',
  name,
  ...(payload !== undefined && { payload }),
});
const reply = { run: 7, at: 0, attempt: 1, value: 'paid' };

it.each<[string, boolean, object]>([
  ['a start', true, { kind: 'start', input: { parcel: 'P-1' } }],
  ['a start with options', true, { v: 3, kind: 'start', input: { parcel: 'P-1' }, options: { timeoutMs: 5 } }],
  ['a start with invalid input', false, { kind: 'start', input: { parcel: 1 } }],
  ['a start without its input', false, { kind: 'start' }],
  ['a start that names the older version', true, { kind: 'start', version: 1, input: 7 }],
  ['older input without its version', false, { kind: 'start', input: 7 }],
  ['a signal', true, signal('scanned', { dock: 3 })],
  ['a signal of the older version', true, signal('lost', 3)],
  ['a signal without its optional payload', true, signal('nudged')],
  ['a signal with an invalid payload', false, signal('scanned', { dock: 'three' })],
  ['an undeclared signal', false, signal('other', 3)],
  ["one of Pulsework's own signals", true, signal('pulsework/update/rename', {})],
  ['a cancellation', true, { kind: 'cancel', eventId: 'e' }],
  ['a cancellation without an event id', false, { kind: 'cancel' }],
  ['the reply to a remote step', true, { kind: 'step-done', eventId: 'e', payload: reply }],
  ['a reply without its address', false, { kind: 'step-done', eventId: 'e', payload: { value: 'paid' } }],
])('the schema of the event topic accepts %s: %s', (_, isValid, fields) => {
  expect(describes([formerDeliver, deliver], fields)).toBe(isValid);
});

it.each([
  ['plain', undefined],
  ['encrypted', aesGcmCodec({ keys: { k1: Buffer.alloc(32).toString('base64') }, encryptWith: 'k1' })],
])('the %s events that a client publishes fit the document', async (_, workflowCodec) => {
  const workflows = { store: memoryWorkflowStore(), definitions: [deliver] };
  await using fleet = await testFleet({ workflowCodec, workflows }, { workers: 1 });
  const client = await fleet.connectClient([deliver]);
  await client.start(deliver, { id: 'A-1', input: { parcel: 'P-1' } });
  const endOutage = fleet.isolateDatabase();
  await client.start(deliver, { id: 'A-2', input: { parcel: 'P-2' } });
  endOutage();

  const { messages } = documentOf([deliver], { workflowCodec }).components;
  const schema = z.fromJSONSchema(messages['pulsework-workflow-deliver']!.payload);
  const events = fleet.published('pulsework-workflow-deliver').map(({ payload }) => payload);
  expect(events).toMatchObject([{ kind: 'child-ended' }, { kind: 'start', v: workflowCodec ? 2 : 1 }]);
  expect(events.filter((event) => !schema.safeParse(event).success)).toEqual([]);
});

it('a workflow that declares no signals accepts any signal', () => {
  const open = defineWorkflow({ name: 'deliver', version: 1, input: z.void(), run });

  expect([describes([open], signal('other', 3)), describes([open], { kind: 'start' })]).toEqual([true, true]);
});

it('the signals of decorated methods are described', () => {
  @Workflow('deliver', { version: 1, input: Parcel })
  class Deliver {
    docks: number[] = [];

    @Signal(z.int())
    scanned(dock: number) {
      this.docks.push(dock);
    }

    async run() {}
  }

  expect([3, 'three'].map((dock) => describes([Deliver], signal('scanned', dock)))).toEqual([true, false]);
});

it('a validator without JSON Schema leaves only its own value undescribed', () => {
  const validate = () => Promise.reject(new Error('no value'));
  const input = { '~standard': { version: 1, vendor: 'custom', validate } } as const;
  const custom = defineWorkflow({ name: 'deliver', version: 1, input, signals, run });

  expect(JSON.stringify(documentOf([custom]))).toContain('does not implement Standard JSON Schema');
  expect([{ dock: 3 }, {}].map((payload) => describes([custom], signal('scanned', payload)))).toEqual([true, false]);
});

it('recursive schemas on a renamed topic refer to themselves', () => {
  const tree: z.ZodType = z.object({ children: z.array(z.lazy(() => tree)) });
  const sort = defineWorkflow({ name: 'sort', version: 1, input: tree, signals: { 'a/b': tree }, run });
  const document = documentOf([sort, deliver], { topics: (name) => `test-${name}` });

  const events = '#/components/messages/test-pulsework-workflow-sort/payload/anyOf';
  const treeAt = ($ref: string) => ({ properties: { children: { items: { allOf: [{ $ref }] } } } });
  const { anyOf } = document.components.messages['test-pulsework-workflow-sort']!.payload as { anyOf: unknown[] };
  expect(anyOf.slice(0, 2)).toMatchObject([
    { properties: { input: treeAt(`${events}/0/properties/input`) } },
    { properties: { payload: treeAt(`${events}/1/properties/payload`) } },
  ]);
});
