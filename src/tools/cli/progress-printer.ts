// Progress for commands that run handlers. These write to the same terminal, and would continue a status line.
import { systemClock } from '../../system/system-clock.js';
import type { Cli } from './cli.js';

const PROGRESS_LINE_INTERVAL_MS = 2_000;

export function createProgressPrinter({ host, out }: Cli): (text: string) => void {
  let printedMs: number | undefined;
  return (text) => {
    const nowMs = systemClock.elapsedMs();
    if (host.stderr.isTTY !== true) return;
    printedMs ??= nowMs;
    if (nowMs - printedMs < PROGRESS_LINE_INTERVAL_MS) return;
    printedMs = nowMs;
    out.printToStderr(text);
  };
}
