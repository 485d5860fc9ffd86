// Orders a stack trace for an operator, who looks for the application's own code first.
import { hasCutMark } from '../../core/base/released-texts.js';

const STACK_FRAME = /^\s+at /;
const LIBRARY_FRAME = /node_modules|[ (]node:|\((?:<anonymous>|native|index \d+)\)$/;

/** Moves the frames of Pulsework, Node and other packages below those of the application, and says so. */
export function moveUserFramesFirst(stack: string): string {
  const lines = stack.split('\n');
  // The last line of a stack that was cut may lack its path.
  const start = lines.findLastIndex((line, index) => !STACK_FRAME.test(line) && index < lines.length - 1) + 1;
  const frames = lines.slice(start);
  const isLibrary = (line: string): boolean => LIBRARY_FRAME.test(line) || !STACK_FRAME.test(line) || hasCutMark(line);
  const own = frames.filter((line) => !isLibrary(line));
  if (own.every((line, index) => frames[index] === line)) return stack;
  return [...lines.slice(0, start), ...own, '  Library frames:', ...frames.filter(isLibrary)].join('\n');
}
