// Lets the items of `flow.map` wait out a backoff without a slot, and keeps their next attempts within its concurrency.
import { seconds } from '../../../core/base/options.js';
import { createMarker, type JournalEntry } from '../../../core/formats/workflow-journal.js';
import type { MapSlots } from '../../execution/command-specs.js';
import { isStep, type StepCommand } from '../../execution/commands/step.js';
import type { Execution } from '../../execution/execution.js';

/** A freed slot needs a newer journal format, which would let one brief failure stop the run after a rollback. */
const MAX_BACKOFF_WITH_SLOT_MS = seconds(5);

/** Returns the entry that gives the slot of a waiting item to the next one. */
export function freedSlotEntry(execution: Execution, atMs: number): JournalEntry | undefined {
  if (execution.maps.isEmpty || execution.isOver || !execution.has('recordsDecisions')) return undefined;
  for (const command of execution.open) {
    if (
      !isStep(command) ||
      command.attempt.kind !== 'backing-off' ||
      command.nextMs <= atMs + MAX_BACKOFF_WITH_SLOT_MS
    ) {
      continue;
    }
    const role = command.step.mapRole;
    if (role?.kind !== 'item' || command.stopReason !== undefined || !role.map.mayFreeSlot(role.index)) continue;
    if (!execution.acceptsUpdates || execution.resultsFromEarlierRun?.isActive === true) return undefined;
    const freedItem = { map: role.map.name, ordinal: role.map.ordinal, index: role.index };
    return createMarker('freedMapSlot', atMs, { note: { kind: 'signal', name: 'pulsework/map-slot', freedItem } });
  }
  return undefined;
}

/** Counts the attempts of each map that are running or about to start. */
export class MapAttempts {
  #countByMap: Map<MapSlots, number> | undefined;

  constructor(running: Iterable<StepCommand>) {
    for (const command of running) this.add(command);
  }

  hasRoomFor({ step: { mapRole } }: StepCommand): boolean {
    return mapRole?.kind !== 'item' || (this.#countByMap?.get(mapRole.map) ?? 0) < mapRole.map.concurrency;
  }

  add({ step: { mapRole } }: StepCommand): void {
    if (mapRole?.kind !== 'item') return;
    this.#countByMap ??= new Map();
    this.#countByMap.set(mapRole.map, (this.#countByMap.get(mapRole.map) ?? 0) + 1);
  }
}
