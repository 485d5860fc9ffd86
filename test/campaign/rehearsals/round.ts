// What a round is: a service, its traffic, and deploys that edit the service's source.
import type { TestFleet } from 'pulsework/testing';
import type { WorkflowClient } from 'pulsework/workflow';

/** Replaces every occurrence of a text in the source. */
export type Edit = readonly [from: string, to: string];

export interface Deploy {
  readonly name: string;
  /** `inside` is unsafe too, but its harm lies wholly in the code of a step or handler, which a rehearsal never runs. */
  readonly label: 'unsafe' | 'inside' | 'safe';
  readonly edits: readonly Edit[];
  /** For an unsafe deploy, what a finding must mention to name the cause. */
  readonly cause?: RegExp | undefined;
}

export interface Round {
  readonly source: URL;
  /** The topics that other services read. */
  readonly outputs: readonly string[];
  /** What other services do in this minute for the case with this number, which began `age` minutes ago. */
  act(fleet: TestFleet, client: WorkflowClient, number: number, age: number): Promise<unknown> | undefined;
  /** The `info` findings that the unchanged release must have. It may have no other. */
  readonly advice?: readonly string[];
  readonly deploys: readonly Deploy[];
}

export const unsafe = (name: string, cause: RegExp, ...edits: Edit[]): Deploy => ({
  name,
  label: 'unsafe',
  cause,
  edits,
});
export const inside = (name: string, ...edits: Edit[]): Deploy => ({ name, label: 'inside', edits });
export const safe = (name: string, ...edits: Edit[]): Deploy => ({ name, label: 'safe', edits });
