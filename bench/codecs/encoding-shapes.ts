// Avro definitions, each with a value that both `avroCodec` and avsc accept.
export interface EncodingShape {
  readonly name: string;
  readonly definition: { readonly type: string };
  readonly value: unknown;
  /** The same value with the names of its union branches, if avsc needs them. */
  readonly avscValue?: unknown;
}

function record(name: string, fields: Readonly<Record<string, unknown>>): { readonly type: string } {
  const definition = { type: 'record', name, fields: Object.entries(fields).map(([name, type]) => ({ name, type })) };
  return definition;
}

function listOf<T>(length: number, item: (index: number) => T): T[] {
  return Array.from({ length }, (_, index) => item(index));
}

function order(lineCount: number): EncodingShape {
  const line = record('Line', { sku: 'string', quantity: 'int', price: 'double' });
  const lines = listOf(lineCount, (index) => ({ sku: `sku-${index * 7_919}`, quantity: index, price: index / 4 }));
  return {
    name: `an order with ${lineCount} lines`,
    definition: record('Order', { id: 'string', customer: 'long', lines: { type: 'array', items: line } }),
    value: { id: '0b9f6f0e-5f0c-4d56-9d3e-6f1c2a7b8e41', customer: 48_151_623, lines },
  };
}

function tree(depth: number): unknown {
  return { label: `Größe ${depth}`, children: depth === 0 ? [] : listOf(3, () => tree(depth - 1)) };
}

const EVENTS = listOf(20, (index) => (index % 2 === 0 ? { cents: index } : { reason: `reason ${index}` }));
const COLUMNS = listOf(40, (index) => `column${index}`);

export const ENCODING_SHAPES: readonly EncodingShape[] = [
  order(3),
  order(300),
  {
    name: '40 nullable columns',
    definition: record(
      'Row',
      Object.fromEntries(COLUMNS.map((name, at) => [name, ['null', at % 2 ? 'string' : 'long']])),
    ),
    value: Object.fromEntries(COLUMNS.map((name, at) => [name, at % 5 === 0 ? null : at % 2 ? `text ${at}` : at ** 7])),
  },
  {
    name: 'readings with a map and an enum',
    definition: record('Readings', {
      state: { type: 'enum', name: 'State', symbols: ['IDLE', 'RUNNING', 'FAILED'] },
      tags: { type: 'map', values: 'string' },
      samples: { type: 'array', items: 'float' },
    }),
    value: {
      state: 'RUNNING',
      tags: Object.fromEntries(listOf(12, (index) => [`tag${index}`, `value ${index}`])),
      samples: listOf(100, (index) => index / 8),
    },
  },
  {
    name: 'a tree with text that is not ASCII',
    definition: record('Node', { label: 'string', children: { type: 'array', items: 'Node' } }),
    value: tree(3),
  },
  {
    name: 'a document with an attachment',
    definition: record('Document', { body: 'string', attachment: 'bytes' }),
    value: { body: 'Grüße aus Köln. '.repeat(500), attachment: Buffer.alloc(20_000, 7) },
  },
  {
    name: '20 unions of a string and a number',
    definition: record('Cells', { cells: { type: 'array', items: ['null', 'string', 'double'] } }),
    value: { cells: listOf(20, (index) => (index % 2 === 0 ? `cell ${index}` : index / 3)) },
  },
  {
    name: '20 unions of records without names',
    definition: record('Events', {
      events: { type: 'array', items: [record('Paid', { cents: 'int' }), record('Failed', { reason: 'string' })] },
    }),
    value: { events: EVENTS },
    avscValue: { events: EVENTS.map((event) => ('cents' in event ? { Paid: event } : { Failed: event })) },
  },
];
