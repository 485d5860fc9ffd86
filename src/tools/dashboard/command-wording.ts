// Rewords the texts that workflows write for the command line, because a page has controls for the same things. The
// browser loads this file, so it imports nothing.

export const KEEP_FINISHED_LABEL = 'Keep the finished work';
export const FROM_LABEL = 'First step to run again';

/** As `stuckRunError` quotes it, in 2.0.0 too. */
const FIRST_COMMAND = / run "pulsework workflows /;

const CONTROL_BY_OPTION: readonly (readonly [option: RegExp, control: string])[] = [
  [/set "keepFinished" \(--keep-finished\)/g, `tick "${KEEP_FINISHED_LABEL}"`],
  [
    /set "from" to ("(?:[^"\\]|\\.)*"|\d+) \(--from\), or to an earlier step that the work has undone/g,
    `set "${FROM_LABEL}" to the earliest step that this work has undone, such as a lock that it has released, or else to $1`,
  ],
  [/"from"(?: \(--from\))?/g, `"${FROM_LABEL}"`],
  [/"force"(?: \(--force\))?/g, '"Force"'],
];

/** Ends the error of a stuck run after its question, before the first sentence with a command. */
export function withoutCommands(message: string): string {
  const at = message.search(FIRST_COMMAND);
  if (at === -1) return message;
  const end = Math.max(message.lastIndexOf('. ', at), message.lastIndexOf('? ', at));
  return end === -1 ? message : message.slice(0, end + 1);
}

/** For the refusals and warnings of a retry or fork. */
export function withControlNames(text: string): string {
  return CONTROL_BY_OPTION.reduce((result, [option, control]) => result.replace(option, control), text);
}
