// The grid of the `recovery` campaign: each cell is a set-up, a fault, a load and a number of workers.
import { seconds } from '../../../src/index.js';
import { HANDLER_SET_UPS } from './handler-set-ups.js';
import type { LoadedFleet } from './loaded-fleet.js';
import type { SetUp } from './set-up.js';
import { WORKFLOW_SET_UPS } from './workflow-set-ups.js';

/** Resolves when the fault is over. */
type Fault = (fleet: LoadedFleet) => Promise<void>;

export interface Cell {
  /** Such as `flow-result/reset/80/1`. */
  readonly name: string;
  readonly setUp: SetUp;
  readonly fault: Fault;
  /** The rate of arrivals, as a share of the capacity. */
  readonly percent: number;
  readonly workers: number;
  readonly deadlineSeconds: number | undefined;
}

const FAULTS: Readonly<Record<string, Fault>> = {
  reset: (fleet) => fleet.resetConnection(),
  down5: lasting(5, ({ dependency }, isOn) => dependency.setDown(isOn)),
  down30: lasting(30, ({ dependency }, isOn) => dependency.setDown(isOn)),
  slow: lasting(20, ({ dependency }, isOn) => (dependency.slowdown = isOn ? 10 : 1)),
  spike: lasting(10, (fleet, isOn) => (fleet.surge = isOn ? 3 : 1)),
  crash: (fleet) => fleet.crashWorker(seconds(5)),
  broker: (fleet) => fleet.restartBroker(seconds(10)),
};

const WORKFLOW_DEADLINE_SECONDS: Readonly<Record<string, number>> = {
  'reset/50': 10,
  'reset/80': 10,
  'down5/50': 45,
  'down5/80': 45,
  'down30/50': 300,
};

/** With a small backlog, these workers finish little more than arrives, so they work it off slowly. */
const DEADLINE_SECONDS_BY_CELL: Readonly<Record<string, number>> = {
  'flow-limits/down5/80/1': 120,
  'flow-effects/down5/80/1': 300,
};

function lasting(durationSeconds: number, set: (fleet: LoadedFleet, isOn: boolean) => unknown): Fault {
  return async (fleet) => {
    set(fleet, true);
    await fleet.sleep(seconds(durationSeconds));
    set(fleet, false);
  };
}

/** @param filter a regular expression for their names */
export function selectCells(filter: string): readonly Cell[] {
  return Object.entries({ ...HANDLER_SET_UPS, ...WORKFLOW_SET_UPS })
    .flatMap(([name, setUp]) => [1, 3].flatMap((workers) => cellsOf(name, setUp, workers)))
    .filter(({ name }) => new RegExp(filter).test(name));
}

function cellsOf(setUpName: string, setUp: SetUp, workers: number): Cell[] {
  return Object.entries(FAULTS).flatMap(([faultName, fault]) =>
    [50, 80].map((percent) => {
      const name = `${setUpName}/${faultName}/${percent}/${workers}`;
      const deadlineSeconds = setUp.kind === 'workflow' ? workflowDeadlineOf(name, faultName, percent) : undefined;
      return { name, setUp, fault, percent, workers, deadlineSeconds };
    }),
  );
}

function workflowDeadlineOf(cellName: string, faultName: string, percent: number): number | undefined {
  return DEADLINE_SECONDS_BY_CELL[cellName] ?? WORKFLOW_DEADLINE_SECONDS[`${faultName}/${percent}`];
}
