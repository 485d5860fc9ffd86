// Values that a producer in another language could put in the properties that Pulsework reads.
const DEEP_JSON = '['.repeat(20_000) + ']'.repeat(20_000);
const SCHEMA_TYPES = [
  'xml',
  'avro',
  'json',
  'protobuf',
  'protobuf-native',
  'key-value',
  'auto-consume',
  'external',
  'int8',
];

export const ODD_SCHEMAS: readonly string[] = [
  ...SCHEMA_TYPES.flatMap((type) =>
    ['', '{"type":"record"}'].map((definition) => JSON.stringify({ type, definition })),
  ),
  ...['{"a":1}', '{"a":null}', '{"a":{"toString":1}}', '[1]', '"text"', `{"a":${DEEP_JSON}}`].map(
    (properties) => `{"type":"string","definition":"","properties":${properties}}`,
  ),
  JSON.stringify({ type: 'json', definition: '{"type":"enum","name":"E","symbols":["a b"],"default":"c"}' }),
  ...['{}', '1'].map((fields) =>
    JSON.stringify({ type: 'json', definition: `{"type":"object","properties":${fields}}` }),
  ),
  JSON.stringify({ type: 'key-value', definition: 'AAAAAAAAAAA=', properties: { 'key.schema.type': 'XML' } }),
  `{"type":"xml","definition":"","more":${DEEP_JSON}}`,
];

export const STEP_ADDRESS = {
  v: 1,
  replyTo: 'pulsework-workflow-pay',
  name: 'pay',
  id: 'a',
  run: 1,
  at: 0,
  step: 'charge',
  attempt: 1,
  idempotencyKey: 'k',
  expiresAfterMs: 1e9,
  wantsReceipt: true,
};

export const ODD_ADDRESSES: readonly string[] = Object.keys(STEP_ADDRESS).flatMap((field) =>
  ['{"toString":1}', 'null', '""', '"\\ud800"', '1e999', DEEP_JSON].map((value) =>
    JSON.stringify({ ...STEP_ADDRESS, [field]: 'odd' }).replace('"odd"', value),
  ),
);

export const ODD_TEXTS: readonly string[] = [
  '',
  '-1',
  '1e999',
  '9'.repeat(400),
  '{"toString":1}',
  'a\0://%',
  '+275760-09-13',
];

export const OTHER_PROPERTIES: readonly string[] = [
  ...'__proto__ constructor toString toJSON traceparent REAL_TOPIC ORIGIN_MESSAGE_ID RECONSUMETIMES'.split(' '),
  ...[
    'attempt causation-id correlation-id deliver-at entry first-failure-time first-publish-time message-id not-before',
    'origin-segment publish-time redriven-from redrives replay republished schema source-topic workflow-step',
  ].flatMap((line) => line.split(' ').map((name) => `pulsework-${name}`)),
];
