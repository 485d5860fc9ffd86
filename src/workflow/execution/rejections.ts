// The operations that a cancellation has kept from running. They may have been the code's cleanup, so their names go
// into the log and the timeline.
import { createMarker, type CommandEntry } from '../../core/formats/workflow-journal.js';
import { describeWait, waitFlagsOf, type Command } from './command.js';

/** Per run, because a fan-out may have thousands of steps. */
const MAX_REPORTED_REJECTIONS = 20;

export class Rejections {
  /** How many the journal names. Steps are counted apart, because release 1.2 records only those. */
  recordedSteps = 0;
  recordedOthers = 0;
  readonly #steps: string[] = [];
  readonly #others: string[] = [];

  add(command: Command): void {
    const names = command.kind === 'step' ? this.#steps : this.#others;
    if (names.length < MAX_REPORTED_REJECTIONS && !command.isDeadline) {
      names.push(command.kind === 'step' ? command.name : describeOperation(command));
    }
  }

  newMarkers(atMs: number): readonly CommandEntry[] {
    if (this.#steps.length + this.#others.length === 0) return [];
    const marker = createMarker('rejectedOperation', atMs);
    return [
      ...this.#steps.slice(this.recordedSteps).map((rejectedStep) => ({ ...marker, rejectedStep })),
      ...this.#others.slice(this.recordedOthers).map((rejectedOperation) => ({ ...marker, rejectedOperation })),
    ];
  }
}

export function describeOperation({ kind, name, awaits }: Command): string {
  return describeWait({ command: kind, name, ...waitFlagsOf(awaits) });
}
