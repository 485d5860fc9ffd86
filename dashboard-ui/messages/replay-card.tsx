// The latest replay or count of this dashboard. It runs on the server, so every tab shows it.
import type { VNode } from 'preact';
import { useState } from 'preact/hooks';
import { REDACTED_TEXT } from '../../src/core/base/released-texts.js';
import type { ReplayJob } from '../../src/tools/dashboard/routes/replay.js';
import { Action } from '../frame/actions.js';
import { useHandlerLabel } from '../frame/handler-name.js';
import { Card, Notice } from '../frame/layout.js';
import { CountConfirmation, confirmLabelOf } from './replay-dialogs.js';
import { ReplayOutcome, ReplaySelection, useReplayJob } from './replay-result.js';

export function ReplayCard(): VNode | null {
  const labelOf = useHandlerLabel();
  const [countId, setCountId] = useState<string>();
  const job = useReplayJob().data;
  if (job?.id === undefined) return null;
  return (
    <Card
      title={`Replay to ${labelOf(job.handler)}: ${stateOf(job)}`}
      note={`Replay id ${job.replayId}`}
      actions={
        job.isRunning ? (
          <Action key="stop" label="Stop" run={(_, post) => post('replay/cancel', { id: job.id })} />
        ) : (
          job.canConfirm && <Action key="run" label={confirmLabelOf(job)} run={() => setCountId(job.id)} />
        )
      }
    >
      <ReplaySelection {...job} />
      <ReplayOutcome {...job} />
      <NextSteps {...job} />
      {countId !== undefined && <CountConfirmation id={countId} onClose={() => setCountId(undefined)} />}
    </Card>
  );
}

function stateOf({ isRunning, dryRun, isComplete, selected }: ReplayJob): string {
  if (isRunning) return dryRun === true ? 'counting' : 'running';
  if (selected === undefined) return 'not started';
  if (dryRun === true) return 'only counted';
  return isComplete === true ? 'finished' : 'incomplete';
}

function NextSteps({ position, nextRepeatsWork, nextCommands = [] }: ReplayJob): VNode {
  return (
    <>
      {position && (
        <p>
          Position: <code>{position}</code>
        </p>
      )}
      {nextRepeatsWork && (
        <Notice tone="warn">
          The next command runs finished work again. If that work charges or ships, it repeats those payments and
          shipments. Do not run it after a database restore.
        </Notice>
      )}
      {nextCommands.some((command) => command.includes(REDACTED_TEXT)) && (
        <Notice tone="warn">The key is masked. Put the real key back before you run the next command.</Notice>
      )}
      {nextCommands.map((command) => (
        <p key={command}>
          Next: <code>{command}</code>
        </p>
      ))}
    </>
  );
}
