// The ids of a handler's outgoing messages. They are the same in every attempt, so that consumers can detect duplicates.

/** The start of the id of each message that the handler sends for one input. */
export function outputIdPrefixOf(originId: string, handler: string): string {
  return `${originId}/${handler}/`;
}
