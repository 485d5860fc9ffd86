// Simulated outages, each with its metric and the alert that must fire.

/** One sample per minute, in promtool's notation. */
export type Series = readonly [metric: string, values: string, labels?: string];

const DURATION_ALERTS = [
  ['MessagesWaiting', 'pulsework_wait_oldest_age', '0+60x60'],
  ['MessageFailing', 'pulsework_failure_oldest_age', '4000x60'],
  ['HandlerHanging', 'pulsework_run_oldest_age', '400x60'],
  ['OutboxBehind', 'pulsework_outbox_oldest_age', '90x60'],
] as const;

export const OUTAGES: readonly (readonly [outage: string, alert: string, series: Series])[] = [
  ['all workers are down', 'WorkersDown', ['pulsework_stalls', '0x29 stale']],
  ['all workers stop pushing over OTLP', 'WorkersDown', ['pulsework_stalls', '0x29']],
  ...['pulsework_workflows_wait_oldest_age', 'pulsework_workflows_wait_oldest_age_seconds'].map(
    (name) => [`${name} is high`, 'WorkflowsWaiting', [name, '0+60x60', 'pulsework_wait_reason="worker"']] as const,
  ),
  ['a worker is stalled', 'WorkerStalled', ['pulsework_stalls', '0x29 1x30']],
  ['a subscription is degraded', 'SubscriptionDegraded', ['pulsework_subscription_degraded', '1x60']],
  ['a subscription is paused', 'SubscriptionPaused', ['pulsework_subscription_paused', '1x60']],
  ['the first letter is dead-lettered', 'DeadLetters', ['pulsework_dead_letters_total', '_x55 1x5']],
  ['another letter is dead-lettered', 'DeadLetters', ['pulsework_dead_letters_total', '1x55 2x5']],
  ['no worker relays the outbox', 'OutboxWithoutRelay', ['pulsework_outbox_leading', '0x60']],
  ['an outbox message is rejected', 'OutboxRejected', ['pulsework_outbox_refused', '1x60']],
  ['a workflow is stuck', 'WorkflowStuck', ['pulsework_workflows_open', '1x60', 'pulsework_workflow_status="stuck"']],
  [
    'workflows fail',
    'WorkflowFailed',
    ['pulsework_workflows_ended_total', '0+1x60', 'pulsework_workflow_status="failed"'],
  ],
  ...DURATION_ALERTS.flatMap(([alert, metric, values]) =>
    [metric, `${metric}_seconds`].map((name) => [`${name} is high`, alert, [name, values]] as const),
  ),
];
