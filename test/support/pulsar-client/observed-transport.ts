// A transport whose log lines and current stalls a test can read.
import type { LogFields, Stall } from 'pulsework';
import { pulsar, type PulsarOptions } from 'pulsework/pulsar';
import { onTestFinished } from 'vitest';
import { SILENT } from './message-kit.js';

/** For `expect.poll` on a busy machine. */
export const PATIENT = { timeout: 60_000, interval: 100 };

export function observedTransport(options: PulsarOptions) {
  const transport = pulsar(options);
  const lines: string[] = [];
  const current = new Set<Stall>();
  const write = (text: string, fields?: LogFields): void => void lines.push(`${text} ${JSON.stringify(fields)}`);
  transport.observe({
    logger: { ...SILENT, warn: write, error: write },
    stalled: (stall) => {
      current.add(stall);
      return () => void current.delete(stall);
    },
  });
  onTestFinished(() => transport.destroy());
  return {
    transport,
    linesWith: (text: string): string[] => lines.filter((line) => line.includes(text)),
    /** The causes of the current stalls of one kind. */
    stalls: (kind: Stall['kind']): string =>
      [...current].flatMap((stall) => (stall.kind === kind ? [stall.error.message] : [])).join('\n'),
  };
}
