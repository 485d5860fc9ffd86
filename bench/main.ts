// `npm run bench [-- NAME...] [--json]`: starts each variant in processes of its own, measures round by round in turn,
// and prints medians with their spread and ratios to a baseline of the same run.
import { parseArguments, type BenchArguments } from './harness/arguments.js';
import { BENCHMARKS } from './catalog.js';
import { compiledCode } from './harness/compiled-code.js';
import { rowsOf, tableOf, type Row } from './harness/report.js';
import { VariantProcess } from './harness/variant-process.js';
import type { Benchmark, Measurement, Variant } from './harness/variant.js';

async function run({ names, json }: BenchArguments): Promise<void> {
  const root = compiledCode();
  const rows: Row[] = [];
  for (const benchmark of BENCHMARKS.filter(({ name }) => names.includes(name))) {
    // Progress goes to standard error: standard output holds the report and nothing else.
    const missing = await benchmark.prepare?.(root);
    if (missing !== undefined) {
      console.error(`skipped ${benchmark.name}: ${missing}`);
      continue;
    }
    console.error(`measuring ${benchmark.name} on Node ${process.versions.node}`);
    rows.push(
      ...rowsOf(benchmark, await sample(root, { ...benchmark, variants: benchmark.variants.filter(isMeasured) })),
    );
  }
  console.log(json ? JSON.stringify(rows, undefined, 2) : tableOf(rows));
}

/** PULSEWORK_BENCH_VARIANTS is a regular expression that selects variants by name. */
function isMeasured({ name, unavailable }: Variant): boolean {
  if (!new RegExp(process.env['PULSEWORK_BENCH_VARIANTS'] ?? '').test(name)) return false;
  const reason = unavailable?.();
  if (reason !== undefined) console.error(`skipped ${name}: ${reason}`);
  return reason === undefined;
}

async function sample(root: string, benchmark: Benchmark): Promise<Map<string, Measurement[]>> {
  const samples = new Map(benchmark.variants.map(({ name }) => [name, [] as Measurement[]]));
  for (let generation = 0; generation < benchmark.processes; generation++) {
    const children = new Map<string, Pick<VariantProcess, 'measure' | 'end'>>();
    for (const variant of benchmark.variants) {
      const { name, measure } = variant;
      if (benchmark.startsOwnProcesses === true) children.set(name, { measure, end: () => Promise.resolve() });
      else children.set(name, await VariantProcess.start(root, benchmark.name, variant));
    }
    for (let round = 0; round < benchmark.rounds; round++) {
      for (const [name, child] of children) samples.get(name)?.push(await child.measure());
    }
    for (const child of children.values()) await child.end();
  }
  return samples;
}

function argumentsOrExit(): BenchArguments {
  try {
    return parseArguments(
      process.argv.slice(2),
      BENCHMARKS.map(({ name }) => name),
    );
  } catch (error) {
    console.error(error instanceof Error ? error.message : error);
    process.exit(2);
  }
}

await run(argumentsOrExit());
