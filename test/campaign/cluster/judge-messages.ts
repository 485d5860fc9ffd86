// Checks the stored messages for losses, wrong dead letters, duplicates and key order.
import type { Evidence } from './evidence.js';
import {
  INPUT,
  NAMESPACES,
  OUTPUTS,
  deduplicates,
  fullName,
  inputKey,
  outputsOf,
  type Namespace,
  type Output,
} from './workload.js';

const MAX_LISTED = 12;

export function judgeMessages({ sent, stored }: Pick<Evidence, 'sent' | 'stored'>): readonly string[] {
  const all = Array.from({ length: sent }, (_, n) => n);
  const known = new Set(
    NAMESPACES.flatMap((namespace) => ([INPUT, ...OUTPUTS] as const).map((topic) => fullName(namespace, topic))),
  );
  return [
    ...NAMESPACES.flatMap((namespace) => {
      const inputs = stored[fullName(namespace, INPUT)] ?? [];
      return [
        ...violation(fullName(namespace, INPUT), 'not stored by Pulsar', without(all, inputs)),
        ...OUTPUTS.flatMap((output) =>
          judgeOutput(namespace, output, inputs, stored[fullName(namespace, output)] ?? []),
        ),
      ];
    }),
    ...Object.entries(stored).flatMap(([topic, numbers]) =>
      known.has(topic) ? [] : violation(topic, 'unexpected', numbers),
    ),
  ];
}

function judgeOutput(
  namespace: Namespace,
  output: Output,
  inputs: readonly number[],
  results: readonly number[],
): readonly string[] {
  const topic = fullName(namespace, output);
  const expected = [...new Set(inputs)].filter((n) => outputsOf(n).includes(output));
  // Without deduplication the Java client may store an input twice. Each copy is then a message with its own result.
  const surplus = (n: number): number => count(results, n) - count(inputs, n);
  const exactlyOnce = output === 'committed' || (output === 'relayed' && deduplicates(namespace));
  const ordered = output === 'ordered' || output === 'relayed';
  return [
    ...violation(topic, 'lost', exactlyOnce ? expected.filter((n) => surplus(n) < 0) : without(expected, results)),
    ...violation(topic, 'unexpected', without(results, expected)),
    ...violation(topic, 'duplicated', exactlyOnce ? expected.filter((n) => surplus(n) > 0) : []),
    ...violation(topic, 'out of key order', ordered ? overtaken(inputs, results) : []),
  ];
}

/** Finds results that first appear after the result of a later input with the same key. Repeats may appear anywhere. */
function overtaken(inputs: readonly number[], results: readonly number[]): readonly number[] {
  const furthest = new Map<string, number>();
  return [...new Set(results)].filter((n) => {
    const position = inputs.indexOf(n);
    const before = furthest.get(inputKey(n)) ?? -1;
    furthest.set(inputKey(n), Math.max(position, before));
    return position < before;
  });
}

function without(numbers: readonly number[], excluded: readonly number[]): readonly number[] {
  return numbers.filter((n) => !excluded.includes(n));
}

function count(numbers: readonly number[], n: number): number {
  return numbers.filter((each) => each === n).length;
}

function violation(topic: string, problem: string, numbers: readonly number[]): readonly string[] {
  if (numbers.length === 0) return [];
  const listed = numbers.slice(0, MAX_LISTED).join(', ') + (numbers.length > MAX_LISTED ? ', ...' : '');
  return [`${topic}: ${numbers.length} ${problem} (${listed})`];
}
