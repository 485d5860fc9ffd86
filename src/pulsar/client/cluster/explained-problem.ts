// A problem with its remedy. Logs and errors join the two parts, and doctor shows them separately.

export interface ExplainedProblem {
  readonly problem: string;
  readonly remedy: string;
}

export function withRemedy({ problem, remedy }: ExplainedProblem): string {
  return `${problem}; ${remedy}`;
}
