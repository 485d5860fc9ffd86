// Starts the slowest test files first, so that the run does not end with one busy core. The list is fixed, because a
// fresh clone has no recorded durations.
// `--sequence.seed=N` shuffles the files instead, to find tests that depend on earlier files.
import { createHash } from 'node:crypto';
import { BaseSequencer, type TestSpecification } from 'vitest/node';

const LONGEST = [
  'test/compat/install.npm.test.ts',
  'test/compat/last-manual.npm.test.ts',
  'test/consumer/consumer.npm.test.ts',
  'test/handlers/transactions/transactions.pulsar.test.ts',
  'test/cli/init/tutorial.pulsar.test.ts',
  'test/stories/runbook/runbook.pulsar.test.ts',
  'test/conformance/pulsar.pulsar.test.ts',
  'test/conformance/wire.pulsar.test.ts',
  'test/examples/examples.pulsar.test.ts',
  'test/telemetry/golden-traces.pulsar.test.ts',
  'test/compat/stored-data.long.test.ts',
  'test/compat/released-data.postgres.test.ts',
  'test/architecture/examples.long.test.ts',
  'test/architecture/document-programs.long.test.ts',
  'test/handlers/retries/process-death.pulsar.test.ts',
];

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    // Vitest's type says that there is always a seed, but it sets none unless it shuffles by itself.
    const sequence: { readonly seed?: number } = this.ctx.config.sequence;
    if (sequence.seed !== undefined) return shuffled(files, sequence.seed);
    const rank = ({ moduleId }: TestSpecification): number => {
      const at = LONGEST.findIndex((name) => moduleId.endsWith(name));
      return at < 0 ? LONGEST.length : at;
    };
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}

function shuffled(files: readonly TestSpecification[], seed: number): TestSpecification[] {
  // Without the checkout's folder, so that a seed gives the same order on every machine.
  const lot = ({ moduleId, project }: TestSpecification): string =>
    createHash('sha256')
      .update(`${seed} ${moduleId.slice(project.config.root.length)}`)
      .digest('hex');
  // A worker is replaced whenever the project changes, so the files of a project stay together.
  return files.toSorted((a, b) => a.project.name.localeCompare(b.project.name) || lot(a).localeCompare(lot(b)));
}
