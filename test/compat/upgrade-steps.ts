// The only parts of the last release's manual that may stop working. `last-manual.npm.test.ts` fails for any other
// break, and for an entry whose part works. Empty the list after each release.

export interface UpgradeStep {
  /** A heading in docs/upgrading.md, whose section tells users what to do. */
  readonly heading: string;
  /** Each break as the test prints it, such as `flag pulsework tail --from`. */
  readonly breaks: readonly `${BreakKind} ${string}`[];
}

export type BreakKind = 'sample' | 'example' | 'export' | 'name' | 'flag';

export const UPGRADE_STEPS: readonly UpgradeStep[] = [
  { heading: 'Workflow code', breaks: ['sample docs/guides/testing-workflows/1.ts'] },
  { heading: 'Sagas', breaks: ['name nothingToUndo', 'sample docs/guides/testing-failures/2.ts'] },
  {
    heading: 'Idempotency keys and scopes',
    breaks: [
      'example examples/06-testing/main.ts',
      'example examples/06-testing/services.ts',
      'example examples/10-outbox-postgres/services.ts',
    ],
  },
  { heading: 'Signals of a class', breaks: ['example examples/12-order-workflow/services.ts'] },
  { heading: 'Transactions', breaks: ['name guardTransactions'] },
];
