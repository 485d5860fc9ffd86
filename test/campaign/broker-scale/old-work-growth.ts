// Checks how the broker's costs grow with ten times the traffic, while an old message or transaction stays open.

export const PAYLOAD_BYTES = 1_024;
export const LEDGER_ENTRIES = 100;

export interface OldWorkCost {
  readonly messages: number;
  readonly steps: number;
  readonly memoryBytes: number;
  readonly diskBytes: number;
}

export interface OldWorkCosts {
  readonly name: string;
  readonly blocksTraffic: boolean;
  readonly few: OldWorkCost;
  readonly many: OldWorkCost;
}

const STEP_TOLERANCE = 1.25;
/** Compaction lags by up to two ledgers. The heap's size also varies by itself. */
const SLACK_BYTES = { diskBytes: 3 * LEDGER_ENTRIES * PAYLOAD_BYTES, memoryBytes: 1_024 * 1_024 };
/** A message that waits, with its share of its transaction's records. */
const BYTES_PER_WAITING_MESSAGE = 2 * PAYLOAD_BYTES;

/** What grew too much, a sentence each. */
export function excessiveGrowth({ name, blocksTraffic, few, many }: OldWorkCosts): string[] {
  const allowed = blocksTraffic ? (many.messages - few.messages) * BYTES_PER_WAITING_MESSAGE : 0;
  const problems = (['memoryBytes', 'diskBytes'] as const)
    .filter((kind) => !(many[kind] - few[kind] <= allowed + SLACK_BYTES[kind]))
    .map((kind) => `${kind} grew from ${few[kind]} to ${many[kind]}`);
  if (blocksTraffic && many.memoryBytes < (many.messages * PAYLOAD_BYTES) / 2) {
    problems.push('the memory of the waiting messages was not measured');
  }
  if (!(few.steps > 0 && stepsPerMessage(many) <= stepsPerMessage(few) * STEP_TOLERANCE)) {
    problems.push(`steps per message grew from ${stepsPerMessage(few)} to ${stepsPerMessage(many)}`);
  }
  return problems.map((problem) => `with ${name} open and ${many.messages} messages, ${problem}`);
}

export function describeCosts({ name, few, many }: OldWorkCosts): string {
  const kib = (bytes: number): number => Math.round(bytes / 1_024);
  const text = (cost: OldWorkCost): string =>
    `${cost.messages} messages: ${stepsPerMessage(cost)} steps each, ${kib(cost.memoryBytes)} KiB of memory, ${kib(cost.diskBytes)} KiB of disk`;
  return `with ${name} open, ${text(few)}; ${text(many)}`;
}

function stepsPerMessage({ steps, messages }: OldWorkCost): number {
  return Math.round(steps / messages);
}
