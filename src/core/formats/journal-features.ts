// Every journal format number. A worker does not run a journal that has a marker of a newer format than it reads, so
// these numbers decide which runs an older release can continue during a rolling deploy or after a rollback.
//
// Release 2.0.0 reads up to format 8. The numbers are stored, and those of markers also select the rules below, so never
// change the number of a marker. Give a new feature the lowest format whose workers replay it safely.
//
// A marker may carry nothing but its format. Release 2.0.0 has written one of format 8 when a mistake blocked a run, and
// when a retry kept the keys of a child.

/** A journal has this format up to its first marker. */
export const UNMARKED_FORMAT = 1;

/** The format of the marker that a run gets when it uses a feature. */
export const FORMAT_BY_FEATURE = {
  /** A format 1 run is cancelled, or stores a tagged value, an error's fields or a late result. */
  upgradeOfUnmarkedRun: 2,
  /** Stores a `JournalNote`, such as an update. */
  note: 2,
  /** Names an operation that a cancellation kept from running, for the log and the timeline. */
  rejectedOperation: 2,
  /** Lists the starts that joined the run, so that their handles find it. */
  joinedStarts: 2,
  /** Says that a step or a turn has written to a stream. */
  streamWriter: 2,

  /** Records the input as its schema returned it. */
  parsedInput: 4,
  /** Records the turn in which a patch first applied. */
  patch: 4,
  /** Moves the timeout of a remote step after an outage. */
  extendedRemoteTimeout: 4,
  /** Records that a handler has begun a remote step. */
  remoteReceipt: 4,

  /** Records a patch that the definition lists in `patches.current`. */
  declaredPatch: 5,
  /** The code awaits a wait again that lost a race. In a run of an earlier format, this turns on `reopensRaceLosers`. */
  reopenedRaceLoser: 5,

  /** An item of `flow.map` gives its slot to the next item during a backoff. */
  freedMapSlot: 6,
  /** A stop lets a rerun, the items of a cleanup map or the kept results of a retry finish. */
  settlingAfterStop: 6,

  /** The first entry of a new run, retry or fork, which selects its rules in `MIN_INITIAL_FORMAT_BY_RULE`. */
  newRun: 7,
  /** A stopped remote step that has a receipt sends its request again, to get the result that its compensation needs. */
  repeatedRemoteRequest: 7,

  /** A stop waits for a step with `compensate` or for the child of a saga, or a rollback waits for an operator's answer. */
  sagaRules: 8,
  /** Moves the deadline of a scope, because a mistake has blocked the run or a child. */
  movedScopeDeadline: 8,
  /** Ends or moves a sleep. Release 2.0.0 applies the `movedDeadline` of this marker to any sleep. */
  wokenSleep: 8,
  /** Takes back the rejection of a message, a request or a child's input, whose corrected value has been sent. */
  correctedValue: 8,
  /** Lists the messages that a step or compensation has returned. */
  returnedMessages: 8,
  /** Records that the run hashes each idempotency key that no HTTP header can hold. */
  sendableKeys: 8,

  /** A step or child has `compensate: 'impossible'`, or a child reports such work. Release 2.0.0 would refund the run. */
  pointOfNoReturn: 9,
  /** A rollback waits for an answer or for other work, where release 2.0.0 would go on. */
  doubtRules: 9,
  /** The code has read the global clock, which release 2.0.0 would answer with the system's time. */
  workflowClock: 9,
  /** The run has received a value of Temporal, which release 2.0.0 would read as a plain object. */
  temporalValue: 9,
} as const;

export type JournalFeature = keyof typeof FORMAT_BY_FEATURE;

/** Rules that hold for a whole run, with the first format in which a run must have started. */
export const MIN_INITIAL_FORMAT_BY_RULE = {
  /** Idempotency keys and message ids contain the run's seed. */
  seededIds: 2,
  /** Unanswered remote steps and remote children are sent again. */
  repeatsRequests: 2,
  /** A patch is recorded at its first call, and later calls get the same answer. */
  recordsPatchOnce: 2,
  /** A wait that has lost a race takes no signal while the run has other open work. */
  losingWaitsSkipSignals: 2,
  /** A bug in a branch that nothing awaited blocks the workflow when the method returns. */
  bugBlocksOnReturn: 2,
  /** A bug in any branch, including the loser of a race, blocks the workflow in the same turn. */
  bugBlocksAtOnce: 3,
  /** After the method throws, nothing new starts and no step is retried. */
  failureStopsWork: 3,
  /** Each branch receives the cancellation, and pending work receives it while the run is closing. */
  cancelsEveryBranch: 3,
  /** An update fails if the method throws or continues as new before the handler has finished. */
  exitFailsUpdates: 3,
  /** `flow.run` rises with a retry, as it does with `continueAsNew`. */
  runCountsRetries: 3,
  /** `flow.setAttributes()` blocks the workflow if the attributes exceed their limits. */
  limitsAttributes: 3,
  /** A command that waits for something else than the recorded one does not match it. */
  comparesAwaits: 3,
  /**
   * The journal records the output of schemas, and the turn of each command and patch. Random values depend on turns,
   * and a retry keeps turns. The folder `workflow/replay/released` holds the earlier rules.
   */
  recordsDecisions: 4,
  /** Remote steps and the handles of children name their run. */
  addressesRuns: 4,
  /** `graceMs` applies, and code that runs long after its deadline is reported. */
  boundsDeadlines: 4,
  /** A nested scope rejects as cancelled when an enclosing scope times out. */
  ownsDeadlineErrors: 4,
  /** A flow call in an ended scope rejects. Before, it never settled. */
  rejectsInEndedScope: 4,
  /** A cancellation stops a remote step as it stops a local one, and a late result is compensated. */
  stopsRemoteSteps: 4,
  /** The journal records the id of every signal. */
  recordsEventIds: 4,
} as const;

/** Rules that hold from a marker of this format on. A format 1 journal is upgraded when it needs one of them. */
export const MIN_CURRENT_FORMAT_BY_RULE = {
  /** A cancellation stops retries and `continueAsNew`, and a method that has not seen it cannot complete. */
  cancellationPersists: 2,
  /** The result is copied when the method returns, so pending branches cannot change it. */
  copiesResultOnReturn: 2,
  /** Pending work counts as finished only at the end of a turn, once every branch has issued its next command. */
  closesAtEndOfTurn: 2,
  /** The loser of a race opens again when the code awaits it. */
  reopensRaceLosers: 5,
} as const;
