// Entry point `pulsework/operations`: the API behind the `pulsework` command.
export { defineConfig } from './operations/config.js';
export type { PulseworkConfig } from './operations/config.js';
export { DeadLetters } from './operations/dead-letters/dead-letters.js';
export type {
  DeadLetter,
  DeadLetterGroup,
  DeadLetterGroups,
  DeadLetterProgress,
  DeadLetterQuery,
  DeadLetterResult,
  DeadLetterSnapshot,
  DeadLettersOptions,
  PurgeOptions,
  RedriveOptions,
  RedriveRoute,
} from './operations/dead-letters/types.js';
