// Writes a command that an operator can paste into a shell.
import { shellQuote } from './text.js';

/** @param command such as `workflows show`, with any flags */
export function formatCommand(command: string, operands: readonly string[]): string {
  const endOfOptions = operands.some((operand) => operand.startsWith('-')) ? ['--'] : [];
  return ['pulsework', command, ...endOfOptions, ...operands.map(shellQuote)].join(' ');
}
