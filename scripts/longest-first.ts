// The order of test files: those that are known to take long come first, so that none of them is left over at the end while
// the other processors have nothing to do. A fresh clone has no times of its own to go by.
import { BaseSequencer, type TestSpecification } from 'vitest/node';

const LONGEST = [
  'test/handlers/faults/cluster.pulsar.test.ts',
  'test/compat/install.npm.test.ts',
  'test/consumer/consumer.npm.test.ts',
  'test/handlers/transactions/transactions.pulsar.test.ts',
  'test/transports/broker-failures.pulsar.test.ts',
  'test/transports/tuned-broker.pulsar.test.ts',
  'test/cli/tutorial.pulsar.test.ts',
  'test/conformance/pulsar.pulsar.test.ts',
  'test/conformance/wire.pulsar.test.ts',
  'test/examples/examples.pulsar.test.ts',
  'test/telemetry/golden-traces.pulsar.test.ts',
  'test/transports/wire/topics.pulsar.test.ts',
  'test/handlers/faults/soak.long.test.ts',
  'test/handlers/lifecycle/option-pairs.long.test.ts',
  'test/architecture/examples.long.test.ts',
  'test/handlers/faults/crash-programs.long.test.ts',
  'test/architecture/document-programs.long.test.ts',
  'test/handlers/retries/process-death.pulsar.test.ts',
];

export class LongestFirst extends BaseSequencer {
  override async sort(files: TestSpecification[]): Promise<TestSpecification[]> {
    const rank = ({ moduleId }: TestSpecification): number => {
      const at = LONGEST.findIndex((name) => moduleId.endsWith(name));
      return at < 0 ? LONGEST.length : at;
    };
    return (await super.sort(files)).toSorted((a, b) => rank(a) - rank(b));
  }
}
