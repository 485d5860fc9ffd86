// The Prometheus alerting rules of the default project.

/** With discovery by pod annotations, all services share one job. A label that is absent does no harm. */
const SERVICE = 'job, namespace, app';

export const ALERT_RULES: string = `# Prometheus alerting rules. Add this file to "rule_files".
# The labels ${SERVICE} tell services apart. Over OTLP, the names of durations end in "_seconds".
groups:
  - name: pulsework
    rules:
      # Every worker reports pulsework_stalls. The alert lasts for a day, also after a service is retired.
      - alert: PulseworkWorkersDown
        expr: count by (${SERVICE}) (last_over_time(pulsework_stalls[1d])) unless count by (${SERVICE}) (pulsework_stalls)
        for: 5m
        annotations: { summary: No worker of a service reports metrics }
      # Delays and backoffs are not waits. A handler that is paused for these reasons has an alert of its own.
      - alert: PulseworkMessagesWaiting
        expr: max by (${SERVICE}, pulsework_handler) ({__name__=~"pulsework_wait_oldest_age(_seconds)?"}) > 600 unless max by (${SERVICE}, pulsework_handler) (pulsework_subscription_paused{pulsework_pause_reason=~"operator|outage|broad-failure"}) > 0
        for: 5m
        annotations: { summary: Messages wait for over 10 minutes for their handler }
      - alert: PulseworkWorkflowsWaiting
        expr: max by (${SERVICE}, pulsework_workflow_name) ({__name__=~"pulsework_workflows_wait_oldest_age(_seconds)?", pulsework_wait_reason="worker"}) > 600
        for: 5m
        annotations: { summary: Workflows wait for over 10 minutes for a worker }
      - alert: PulseworkWorkerStalled
        expr: max by (${SERVICE}, pulsework_stall_kind) (pulsework_stalls) > 0
        for: 5m
        annotations:
          summary: A worker is stalled
          description: >-
            Run "pulsework status" for the cause. The kind "workflow" includes a step that hangs or keeps failing, and a
            stopped parent that waits long for a child.
      - alert: PulseworkSubscriptionDegraded
        expr: max by (${SERVICE}, pulsework_handler) (pulsework_subscription_degraded) > 0
        for: 5m
        annotations: { summary: A subscription needs attention }
      - alert: PulseworkSubscriptionPaused
        expr: max by (${SERVICE}, pulsework_handler, pulsework_pause_reason) (pulsework_subscription_paused) > 0
        for: 5m
        annotations: { summary: A subscription is paused }
      - alert: PulseworkMessageFailing
        expr: max by (${SERVICE}, pulsework_handler) ({__name__=~"pulsework_failure_oldest_age(_seconds)?"}) > 3600
        for: 5m
        annotations: { summary: A message has been failing for an hour }
      - alert: PulseworkHandlerHanging
        expr: max by (${SERVICE}, pulsework_handler) ({__name__=~"pulsework_run_oldest_age(_seconds)?"}) > 300
        for: 5m
        annotations: { summary: A handler hangs }
      # The "unless" clause finds the first dead letter, which "increase" misses because the series is new.
      - alert: PulseworkDeadLetters
        expr: increase(pulsework_dead_letters_total[10m]) > 0 or pulsework_dead_letters_total unless pulsework_dead_letters_total offset 10m
        annotations: { summary: Messages were dead-lettered }
      - alert: PulseworkOutboxBehind
        expr: max by (${SERVICE}, pulsework_outbox_store) ({__name__=~"pulsework_outbox_oldest_age(_seconds)?"}) > 60
        for: 5m
        annotations: { summary: The outbox is behind }
      - alert: PulseworkOutboxWithoutRelay
        expr: sum by (${SERVICE}, pulsework_outbox_store) (pulsework_outbox_leading) < 1
        for: 5m
        annotations: { summary: No worker runs the outbox relay }
      - alert: PulseworkOutboxRejected
        expr: sum by (${SERVICE}, pulsework_outbox_store) (pulsework_outbox_refused) > 0
        for: 5m
        annotations: { summary: The broker rejected an outbox message }
      - alert: PulseworkWorkflowStuck
        expr: max by (${SERVICE}, pulsework_workflow_name) (pulsework_workflows_open{pulsework_workflow_status!="running"}) > 0
        for: 5m
        annotations:
          summary: A workflow is stuck, is blocked, or keeps crashing its workers
          description: >-
            A stuck run asks whether a step had its effect, or whether its work was undone by hand. Answer with
            "pulsework workflows" resume, retry, mark-failed or mark-done. For each run's question, idempotency key and
            commands, run "pulsework workflows list {{ $labels.pulsework_workflow_name }} --status stuck", and then "show".
            For the other runs, use "--status blocked".
      - alert: PulseworkWorkflowFailed
        expr: increase(pulsework_workflows_ended_total{pulsework_workflow_status="failed"}[10m]) > 0 or pulsework_workflows_ended_total{pulsework_workflow_status="failed"} unless pulsework_workflows_ended_total offset 10m
        annotations: { summary: A workflow failed }
`;
