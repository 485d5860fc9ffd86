// Entry point `pulsework/operations`: the API behind the `pulsework` command.
export { defineConfig } from './tools/operations/config.js';
export type { PulseworkConfig } from './tools/operations/config.js';
export { DeadLetters } from './tools/operations/dead-letters/dead-letters.js';
export type {
  DeadLetter,
  DeadLetterGroup,
  DeadLetterGroups,
  DeadLetterImportOptions,
  DeadLetterImportResult,
  DeadLetterProgress,
  DeadLetterQuery,
  DeadLetterResult,
  DeadLetterSnapshot,
  DeadLettersOptions,
  PurgeOptions,
  RedriveOptions,
  RedriveRoute,
} from './tools/operations/dead-letters/types.js';
export { Handlers } from './tools/operations/workers/handlers.js';
export type { HandlerCommandOptions, HandlerCommandResult, HandlerOverview } from './tools/operations/workers/types.js';
export { asyncApiDocument } from './tools/operations/asyncapi.js';
export { diagnose } from './tools/operations/doctor/diagnose.js';
export type { Finding } from './tools/operations/doctor/finding.js';
export { provisionCommands } from './tools/operations/provision/commands.js';
export { provision } from './tools/operations/provision/provision.js';
export type { ProvisionStep } from './tools/operations/provision/provision.js';
export type { ProvisionOptions } from './tools/operations/provision/resources.js';
export { rehearse } from './tools/operations/rehearse/rehearse.js';
export type {
  Rehearsal,
  RehearsalFinding,
  RehearsalProgress,
  RehearseOptions,
} from './tools/operations/rehearse/base/types.js';
export { publishJson } from './tools/operations/publish-json.js';
export type { PublishJsonOptions, PublishReport, RecordRange } from './tools/operations/publish-json.js';
export { startApplication } from './tools/operations/start-application.js';
export type { RunningApplication } from './tools/operations/start-application.js';
export { tailTopic } from './tools/operations/tail-topic.js';
export type { TailOptions, TailedMessage } from './tools/operations/tail-topic.js';
export { Messages } from './tools/operations/messages/messages.js';
export type {
  EraseOutcomesOptions,
  EraseOutcomesResult,
  FindOptions,
  FindResult,
  HandlerFate,
  MessageStory,
  ReplayOptions,
  ReplayProgress,
  ReplayResult,
  ReplayWorkflowCounts,
  RetriesOptions,
  RetriesResult,
  WaitingMessage,
} from './tools/operations/messages/types.js';
