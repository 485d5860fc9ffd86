// Sends generated values through the codecs and through dead letters. Each arrives unchanged, or is rejected.
import { DoubleValueSchema, Int64ValueSchema, TimestampSchema } from '@bufbuild/protobuf/wkt';
import { textCodec, type Codec } from 'pulsework';
import { avroCodec, avroFormat } from 'pulsework/avro';
import { protobufFormat, protobufNativeCodec } from 'pulsework/protobuf';
import * as schemas from 'pulsework/schemas';
import { withUnionsOf } from '../../../src/schemas/installed-codec.js';
import { scattered } from '../../support/seeded.js';
import type { Campaign } from '../campaign.js';
import { asWritten, findChange, show, toJavaScript, toJsonText, type Tolerance } from './compare.js';
import { takeLetterTrip } from './letter-trip.js';
import { SCALARS, ShapeGenerator, type Shape } from './shapes.js';

const VALUES_PER_SCHEMA = 12;
const auto = schemas.autoCodec(avroFormat, protobufFormat);
const totals = { arrived: 0, rejected: 0 };

const SCALAR_CODECS: readonly (readonly [Codec, keyof typeof SCALARS])[] = [
  [textCodec, 'string'],
  [schemas.stringCodec, 'string'],
  [schemas.booleanCodec, 'boolean'],
  [schemas.int32Codec, 'int'],
  [schemas.int64Codec, 'long'],
  [schemas.floatCodec, 'float'],
  [schemas.doubleCodec, 'double'],
  [schemas.losslessJsonCodec, 'long'],
  [auto.codecFor({ type: 'timestamp', definition: '' }), 'timestamp'],
  [auto.codecFor({ type: 'instant', definition: '' }), 'timestamp'],
  [auto.codecFor({ type: 'local-date', definition: '' }), 'date'],
  [auto.codecFor(protobufNativeCodec(TimestampSchema).pulsar.schema), 'timestamp'],
  [auto.codecFor(protobufNativeCodec(Int64ValueSchema).pulsar.schema), 'long'],
  [auto.codecFor(protobufNativeCodec(DoubleValueSchema).pulsar.schema), 'double'],
];

interface Trial extends Tolerance {
  readonly route: string;
  readonly given: unknown;
  /** Matches the path in a rejection. */
  readonly path?: RegExp | undefined;
}

function judge(trial: Trial, result: unknown): string[] {
  const { route, given, isValid, path, definition } = trial;
  totals[result instanceof Error ? 'rejected' : 'arrived'] += 1;
  let problem: string | undefined;
  if (!(result instanceof Error)) problem = findChange(given, result, trial);
  else if (isValid) problem = `a valid value was rejected: ${result.message}`;
  else if (path?.test(result.message) === false) problem = `the rejection has no path: ${result.message}`;
  return problem === undefined ? [] : [`${route}: ${problem}; value ${show(given)}; schema ${definition}`];
}

function attempt(run: () => unknown): unknown {
  try {
    return run();
  } catch (error) {
    return error;
  }
}

function checkScalarCodecs(generator: ShapeGenerator): string[] {
  return SCALAR_CODECS.flatMap(([codec, name]) =>
    [true, false].flatMap((isValid) => {
      const given = toJavaScript(generator.pick<unknown>(SCALARS[name][isValid ? 'valid' : 'nearlyValid']));
      const trial = {
        route: codec.name,
        given,
        isValid,
        allowsOtherForm: true,
        allowsDefaults: false,
        allowsDroppedFields: false,
      };
      // Protobuf's JSON mapping declares a long as a string.
      const avro = codec.name === 'protobuf-native' && name === 'long' ? ['long', 'string'] : SCALARS[name].avro;
      return judge(
        { ...trial, definition: JSON.stringify(avro) },
        attempt(() => codec.decode(codec.encode(given))),
      );
    }),
  );
}

interface RecordRoute {
  readonly route: string;
  readonly codec: Codec;
  readonly isJson: boolean;
  readonly allowsDefaults: boolean;
}

function recordRoutes(shape: Shape, isDerived: boolean): RecordRoute[] {
  const definition = JSON.stringify(shape.avro);
  // The generated values name no branch. ambiguous-unions.sampled.test.ts generates the unions that need names.
  const avro = isDerived ? avroCodec(shape.validator, { name: 'Root' }) : avroCodec(definition, { namedUnions: false });
  const registered = withUnionsOf(avro, auto).codecFor(avro.pulsar.schema);
  const json = isDerived
    ? schemas.jsonSchemaCodec(shape.validator, { name: 'Root' })
    : schemas.jsonSchemaCodec(definition);
  const pair = schemas.keyValueCodec(schemas.stringCodec, avro);
  const inPair: Codec = {
    name: 'pair',
    encode: (value) => pair.encode({ key: 'k', value }),
    decode: (bytes) => pair.decode(bytes).value,
  };
  return [
    { route: 'avro', codec: avro, isJson: false, allowsDefaults: true },
    { route: 'json', codec: json, isJson: true, allowsDefaults: !isDerived },
    { route: 'registered avro', codec: registered, isJson: false, allowsDefaults: true },
    { route: 'registered json', codec: auto.codecFor(json.pulsar.schema), isJson: true, allowsDefaults: true },
    { route: 'key-value', codec: inPair, isJson: false, allowsDefaults: true },
  ];
}

async function run(seed: number): Promise<string[]> {
  const isDerived = seed % 3 === 0;
  const generator = new ShapeGenerator(scattered(seed), isDerived);
  const shape = generator.record(3);
  const routes = recordRoutes(shape, isDerived);
  const trialOf = ({ route, isJson, allowsDefaults }: RecordRoute, given: unknown, isValid: boolean): Trial => ({
    route,
    given,
    isValid,
    allowsDefaults,
    allowsDroppedFields: true,
    allowsOtherForm: !isValid || (isJson && generator.hasChoice),
    definition: JSON.stringify(shape.avro),
    path: /\bf[abc]\b/,
  });
  const violations = checkScalarCodecs(generator);
  for (let index = 0; index < VALUES_PER_SCHEMA; index++) {
    const isValid = index % 2 === 0;
    const value = shape.value(!isValid);
    const given = toJavaScript(value);
    for (const each of routes) {
      const { codec, isJson, route } = each;
      violations.push(
        ...judge(
          trialOf(each, given, isValid),
          attempt(() => codec.decode(codec.encode(given))),
        ),
      );
      if (!isJson) continue;
      const foreign = { ...trialOf(each, asWritten(value), isValid), route: `text read as ${route}` };
      violations.push(
        ...judge(
          foreign,
          attempt(() => codec.decode(Buffer.from(toJsonText(value)))),
        ),
      );
    }
  }
  const plain = { route: 'lossless json', codec: schemas.losslessJsonCodec, isJson: true, allowsDefaults: false };
  const route = generator.pick([...routes.slice(0, 2), ...routes.slice(0, 2), plain]);
  const isValid = generator.pick([true, false]);
  const [original, edit] = [shape.value(false), shape.value(!isValid)].map((value) =>
    route === plain ? plain.codec.decode(Buffer.from(toJsonText(value))) : toJavaScript(value),
  );
  const trip = await takeLetterTrip(route.codec, original, edit);
  return [
    ...violations,
    ...trip.violations.map((violation) => `${route.route}: ${violation}`),
    ...judge({ ...trialOf(route, original, true), route: `import of ${route.route}` }, trip.restored),
    ...judge(
      {
        ...trialOf(route, edit, isValid),
        route: `edit of ${route.route} ${show(original)}`,
        allowsDroppedFields: false,
        // An edit keeps the stored branch of a union if the new value fits it.
        allowsOtherForm: !isValid || generator.hasChoice,
      },
      trip.edited,
    ),
  ];
}

export const exactValuesCampaign: Campaign = {
  name: 'exact-values',
  says: 'generated schemas with valid and nearly valid values, through the codecs and through export, import and edit: each value arrives unchanged or is rejected with its path',
  defaultRuns: 1_000,
  run,
  summary: () => `${totals.arrived} values arrived, ${totals.rejected} were rejected`,
};
