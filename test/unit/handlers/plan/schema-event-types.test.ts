// The event types that a schema can output decide whether routes cover a topic, and which invalid messages are skipped.
import { expect, it } from 'vitest';
import { z } from 'zod';
import { eventTypesOfSchema } from '../../../../src/handlers/plan/schema-event-types.js';

const paid = z.object({ type: z.literal('paid') });

it.each<[string, z.ZodType, unknown[], boolean, boolean]>([
  ['a nullable type', z.object({ type: z.literal('paid').nullable() }), ['paid'], false, false],
  ['a nullable payload', paid.nullable(), ['paid'], false, false],
  ['a variant without the field', z.union([paid, z.object({ sku: z.string() })]), ['paid'], true, false],
  ['any string', z.object({ type: z.string() }), [], true, false],
  ['types of several kinds', z.object({ type: z.literal(['paid', true]) }), ['paid', true], false, false],
  ['a transformed type', z.object({ type: z.string().transform((type) => type.trim()) }), [], true, true],
  ['a transformed payload', paid.transform(() => ({ type: 'settled' })), [], true, true],
])('reads the types of %s', (_, schema, listed, isOpen, isComputed) => {
  expect(eventTypesOfSchema(schema, ['type'])).toEqual({ listed, isOpen, isComputed });
});

it('reads a constant for which a validator gives no JSON type', () => {
  const output = () => ({ type: 'object', properties: { type: { const: 'paid' } } });
  const schema = { '~standard': { ...paid['~standard'], jsonSchema: { output } } };

  expect(eventTypesOfSchema(schema, ['type'])).toEqual({ listed: ['paid'], isOpen: false, isComputed: false });
});
