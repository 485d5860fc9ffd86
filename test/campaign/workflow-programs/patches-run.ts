// Interrupts a generated workflow at random times, and then deploys more patches. A patch that was live from the start
// must apply everywhere, and a new one exactly where the old code had not been.
import { minutes, poison, seconds } from 'pulsework';
import { testFleet, type FleetProcess, type TestFleet } from 'pulsework/testing';
import { defineWorkflow, memoryWorkflowStore, type ExtendedFlow } from 'pulsework/workflow';
import { z } from 'zod';
import { scattered } from '../../support/seeded.js';

const OPERATIONS = ['step', 'step', 'step', 'retried step', 'failed step', 'sleep', 'child', 'publish'] as const;
const INTERRUPTIONS = ['pause', 'pause', 'type pause', 'outage', 'restart in an outage', 'restart', 'crash'] as const;

type Interruption = (typeof INTERRUPTIONS)[number];

interface Line {
  readonly id: string;
  readonly operation: (typeof OPERATIONS)[number];
  readonly ms: number;
}

interface Program {
  readonly lanes: readonly (readonly Line[])[];
  readonly sharesNames: boolean;
  readonly isStrict: boolean;
  readonly interruptions: readonly { readonly afterMs: number; readonly kind: Interruption; readonly ms: number }[];
  readonly deploysInPause: boolean;
}

function generate(seed: number): Program {
  const random = scattered(seed);
  const below = (limit: number): number => Math.floor(random() * limit);
  const some = <T>(max: number, create: (index: number) => T): T[] =>
    Array.from({ length: 1 + below(max) }, (_, index) => create(index));
  const duration = (): number => seconds(10 * (1 + below(12)));
  return {
    lanes: some(3, (lane) =>
      some(4, (at) => ({ id: `${lane}.${at}`, operation: OPERATIONS[below(OPERATIONS.length)]!, ms: duration() })),
    ),
    sharesNames: below(2) === 0,
    isStrict: below(4) === 0,
    interruptions: some(3, () => ({
      afterMs: below(minutes(1)),
      kind: INTERRUPTIONS[below(INTERRUPTIONS.length)]!,
      ms: duration(),
    })),
    deploysInPause: below(2) === 0,
  };
}

/** @param onExecution receives the set to which an execution adds the points that it passes */
function releaseOf(program: Program, hasNewPatches: boolean, onExecution: (passed: ReadonlySet<string>) => void) {
  return (process: FleetProcess) => {
    const child = defineWorkflow({
      name: 'child',
      version: 1,
      input: z.number(),
      run: (flow, ms) => flow.step('work', () => process.sleep(ms)),
    });
    const perform = (flow: ExtendedFlow, { id, operation, ms }: Line): Promise<unknown> => {
      if (operation === 'sleep') return flow.sleep(id, ms);
      if (operation === 'child') return flow.child(child, ms);
      if (operation === 'publish') return flow.publish('out', id);
      const work = flow.step(program.sharesNames ? 'work' : id, async ({ attempt }) => {
        await process.sleep(ms);
        if (operation === 'retried step' && attempt === 1) throw new Error('busy');
        return operation === 'failed step' ? poison('refused') : id;
      });
      return work.catch(() => undefined);
    };
    const main = defineWorkflow({
      name: 'main',
      version: 1,
      input: z.null(),
      patches: { current: program.lanes.flat().flatMap(({ id }) => [`old ${id}`, `new ${id}`]) },
      async run(flow: ExtendedFlow) {
        const answers = {} as Record<string, boolean>;
        const passed = new Set<string>();
        onExecution(passed);
        // The last turn of a lane issues no command, because this wait is open already.
        const closed = flow.signal('close');
        const runLane = async (lines: readonly Line[]): Promise<void> => {
          for (const line of lines) {
            await perform(flow, line);
            answers[`old ${line.id}`] = flow.patched(`old ${line.id}`);
            // The history does not show that the turn of a publish has run, unless that turn issues a command.
            if (line.operation === 'publish') continue;
            passed.add(`new ${line.id}`);
            answers[`new ${line.id}`] = hasNewPatches && flow.patched(`new ${line.id}`);
          }
        };
        await flow.all([closed, ...program.lanes.map(runLane)]);
        return answers;
      },
    });
    return { status: false as const, workflows: { store: memoryWorkflowStore(), definitions: [main, child] } };
  };
}

async function interrupt(fleet: TestFleet, kind: Interruption, ms: number): Promise<void> {
  if (kind === 'pause' || kind === 'type pause') {
    await (kind === 'pause' ? fleet.workflows.pause('main', 'A') : fleet.workflows.pauseType('main'));
    await fleet.advanceBy(ms);
    return kind === 'pause' ? fleet.workflows.unpause('main', 'A') : fleet.workflows.resumeType('main');
  }
  if (kind === 'restart') return fleet.restart({ pauseMs: 0 });
  if (kind === 'crash') fleet.worker(1).crash();
  else {
    const reconnect = fleet.isolateDatabase();
    await fleet.advanceBy(Math.min(ms, seconds(20)));
    const stopping = kind === 'outage' ? undefined : fleet.worker(1).stop({ deadlineMs: minutes(3) });
    reconnect();
    await stopping;
  }
  if (!fleet.worker(1).isRunning) await fleet.worker(1).restart();
  // An execution whose writes were lost must be replaced before the deploy.
  await fleet.advanceBy(minutes(1));
}

/** @returns the violations. The text before the colon names the rule. */
export async function runPatches(seed: number): Promise<readonly string[]> {
  const program = generate(seed);
  let passed: ReadonlySet<string> = new Set();
  const oldRelease = releaseOf(program, false, (points) => (passed = points));
  const fleet = await testFleet(oldRelease, { workers: 1, strict: program.isStrict });
  try {
    await fleet.workflows.start('main', { id: 'A', input: null });
    for (const { afterMs, kind, ms } of program.interruptions) {
      await fleet.advanceBy(afterMs);
      await interrupt(fleet, kind, ms);
    }
    await fleet.advanceBy(seconds(15));
    if (program.deploysInPause) await fleet.workflows.pause('main', 'A');
    if (program.deploysInPause) await fleet.advanceBy(minutes(3));
    await fleet.deploy(
      releaseOf(program, true, () => undefined),
      { pauseMs: 0 },
    );
    if (program.deploysInPause) await fleet.workflows.unpause('main', 'A');
    await fleet.workflows.signal('main', 'A', 'close', null);
    const answers = (await fleet.workflows.handle('main', 'A').result()) as Record<string, boolean>;
    return Object.entries(answers)
      .filter(([name, answer]) => answer === passed.has(name))
      .map(([name, answer]) => `patch ${answer ? 'applied late' : 'skipped'}: ${name} in ${JSON.stringify(program)}`);
  } finally {
    await fleet.close();
  }
}
