// Writes a command that an operator can paste into a shell. Keep it out of log lines, whose escaping breaks the quoting.
import { shellQuote } from './text.js';

const UNPRINTABLE_PATTERN = /[\p{Cc}\p{Zl}\p{Zp}\p{Bidi_Control}]/u;
/** No quoting fits such an operand on one line in every shell. A shell rejects the placeholder, and runs nothing. */
const UNPRINTABLE_PLACEHOLDER = '<id with control characters>';

/** @param command such as `workflows show`, with any flags */
export function formatCommand(command: string, operands: readonly string[]): string {
  const endOfOptions = operands.some((operand) => operand.startsWith('-')) ? ['--'] : [];
  return ['pulsework', command, ...endOfOptions, ...operands.map(formatOperand)].join(' ');
}

function formatOperand(operand: string): string {
  return UNPRINTABLE_PATTERN.test(operand) ? UNPRINTABLE_PLACEHOLDER : shellQuote(operand);
}
