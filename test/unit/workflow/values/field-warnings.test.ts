// The fields that a warning names when a schema drops, transforms or adds them.
import { expect, it } from 'vitest';
import { z } from 'zod';
import type { DeclaredWorkflow } from '../../../../src/workflow/define/runnable-workflow.js';
import { warnOnce } from '../../../../src/workflow/values/field-warnings.js';
import { findRecordedSecrets } from '../../../../src/workflow/values/recorded-secrets.js';
import { findStrippedFields } from '../../../../src/workflow/values/stripped-fields.js';
import { findTransformedFields } from '../../../../src/workflow/values/transformed-fields.js';
import { problemLog } from '../../../support/problem-log.js';

const Line = z.object({ sku: z.string() });

it.each<[string, z.ZodType, unknown, string[]]>([
  [
    'in several items of a list',
    z.object({ lines: z.array(Line) }),
    {
      lines: [
        { sku: 'a', fee: 1 },
        { sku: 'b', fee: 2 },
      ],
    },
    ['lines.fee'],
  ],
  ['but not one that a transform renames', Line.transform(({ sku }) => ({ item: sku })), { sku: 'a', fee: 1 }, ['fee']],
  ['but not one that an open item keeps', z.array(Line.loose()), [{ sku: 'a', fee: 1 }], []],
])('a dropped field is named once %s', (_, schema, sent, fields) => {
  expect(findStrippedFields(schema, sent, schema.parse(sent))).toEqual(fields);
});

it('a transformed field is found with both values, unlike an unchanged or removed one', () => {
  const before = { lines: [{ cents: 1, sku: 'a' }], note: 'x', range: { from: 1 } };

  expect(findTransformedFields(before, { lines: [{ cents: 100, sku: 'a' }], range: 5 })).toEqual([
    { before: 1, after: 100 },
    { before: { from: 1 }, after: 5 },
  ]);
});

it.each<[string, Parameters<typeof findRecordedSecrets>[0], unknown, string[]]>([
  ['a plain default', { value: { region: 'eu' } }, {}, []],
  ['a default that replaces null', { value: { region: 'eu' } }, { region: null }, []],
  ['a date', { value: { at: { $pulsework: 'Date', value: '2030-01-01' } } }, { at: 5 }, []],
  ['a default with the name of a credential', { value: { apiToken: 'example' } }, {}, ['apiToken']],
  ['a URL with a password', { value: { db: 'postgres://app:example@db/shop' } }, {}, ['db']],
  [
    'a constant of the application',
    { value: { client: { region: 'eu' } }, constants: [['client']] },
    {},
    ['client.region'],
  ],
  ['a lookup by a transform', { value: { tenant: { region: 'eu' } } }, { tenant: 'acme' }, ['tenant.region']],
  ['a field of an instance', { value: { client: { $instance: { pwd: 'example' } } } }, {}, ['client.pwd']],
])('only a string that may be a secret is named in %s', (_, parsed, sent, paths) => {
  expect(findRecordedSecrets(parsed, sent, undefined)).toEqual(paths);
});

it('senders cannot cause more than 100 warnings about the fields of a workflow', () => {
  const { logger, problems } = problemLog();
  const workflow = { name: 'job' } as DeclaredWorkflow;
  for (let n = 0; n < 150; n++) warnOnce({ workflow }, logger, 'dropped', `field${n}`);

  expect(problems().split('\n')).toHaveLength(100);
});

it('a replay without a logger does not use up a warning', () => {
  const { logger, problems } = problemLog();
  const workflow = { name: 'job' } as DeclaredWorkflow;
  for (const each of [undefined, logger]) warnOnce({ workflow }, each, 'dropped', 'fee');

  expect(problems()).toContain("field: 'fee'");
});
