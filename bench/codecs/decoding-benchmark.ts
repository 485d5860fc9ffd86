// Decodes each shape of payload at two sizes. Linear decoding has a ratio of about 10.
import type { Benchmark, Variant } from '../harness/variant.js';

const BASE_SIZE = 'base size';
const MIN_CPU_MICROS = 60_000;

export const decodingBenchmark: Benchmark = {
  name: 'decoding',
  processes: 1,
  rounds: 5,
  variants: [variant(BASE_SIZE, 1), { ...variant('ten times the size', 10), baseline: BASE_SIZE }],
};

function variant(name: string, factor: number): Variant {
  return {
    name,
    warmUpRounds: 1,
    measure: async () => {
      // The processes of other benchmarks should not load these codecs.
      const { SHAPES } = await import('./decoding-shapes.js');
      const measurement: Record<string, number> = {};
      for (const shape of SHAPES) {
        const payload = shape.build(shape.size * factor);
        for (const [codecName, codec] of Object.entries(shape.codecs)) {
          measurement[`cpu-µs, ${codecName}, ${shape.name}`] = cpuMicrosPerCall(() => codec.decode(payload));
        }
      }
      return measurement;
    },
  };
}

function cpuMicrosPerCall(work: () => unknown): number {
  const start = process.cpuUsage();
  for (let calls = 1; ; calls++) {
    work();
    const { user, system } = process.cpuUsage(start);
    if (user + system >= MIN_CPU_MICROS) return (user + system) / calls;
  }
}
