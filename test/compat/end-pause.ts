// The upgrade step for programs that end the pause of one workflow, in a form that runs on every release.
interface PausingClient<Workflow> {
  resume(workflow: Workflow, id: string): Promise<void>;
  unpause?(workflow: Workflow, id: string): Promise<void>;
}

export function endPause<Workflow>(client: PausingClient<Workflow>, workflow: Workflow, id: string): Promise<void> {
  return client.unpause?.(workflow, id) ?? client.resume(workflow, id);
}
