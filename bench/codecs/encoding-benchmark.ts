// The CPU time of `avroCodec` for each shape of value, beside avsc, which checks less.
import { loadEntryPoint, onBothBuilds } from '../harness/builds.js';
import type { Benchmark, Measurement } from '../harness/variant.js';
import { ENCODING_SHAPES, type EncodingShape } from './encoding-shapes.js';

const AVSC = 'avsc';
const MIN_CPU_MICROS = 40_000;
/** Reading the CPU time costs as much as encoding a small value. */
const CALLS_PER_READING = 100;

/** @returns a function that encodes the shape's value */
type CreateEncoder = (shape: EncodingShape) => () => unknown;

export const encodingBenchmark: Benchmark = {
  name: 'encoding',
  processes: 1,
  rounds: 5,
  variants: [
    {
      name: AVSC,
      warmUpRounds: 2,
      measure: measureShapes(async () => {
        // The processes of other benchmarks should not load it.
        const { Type } = (await import('avsc')).default;
        return ({ definition, value, avscValue = value }) => {
          const type = Type.forSchema(definition as never);
          return () => type.toBuffer(avscValue);
        };
      }),
    },
    ...onBothBuilds((build) => ({
      name: 'avroCodec',
      warmUpRounds: 2,
      baseline: AVSC,
      measure: measureShapes(async () => {
        const { avroCodec } = await loadEntryPoint('avro', build);
        return ({ definition, value }) => {
          const codec = avroCodec(definition);
          return () => codec.encode(value);
        };
      }),
    })),
  ],
};

/** One process encodes all shapes, as a worker with several topics does. */
function measureShapes(load: () => Promise<CreateEncoder>): () => Promise<Measurement> {
  let jobs: readonly (readonly [name: string, work: () => unknown])[] | undefined;
  return async () => {
    const createEncoder = await load();
    jobs ??= ENCODING_SHAPES.map((shape) => [shape.name, createEncoder(shape)]);
    return Object.fromEntries(jobs.map(([name, work]) => [`cpu-ns, ${name}`, cpuNanosPerCall(work)]));
  };
}

function cpuNanosPerCall(work: () => unknown): number {
  const start = process.cpuUsage();
  for (let calls = CALLS_PER_READING; ; calls += CALLS_PER_READING) {
    for (let call = 0; call < CALLS_PER_READING; call++) work();
    const { user, system } = process.cpuUsage(start);
    if (user + system >= MIN_CPU_MICROS) return ((user + system) * 1_000) / calls;
  }
}
