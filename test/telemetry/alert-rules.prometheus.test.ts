// The alerting rules that `pulsework init` writes, evaluated by `promtool test rules`.
import { spawnSync } from 'node:child_process';
import { mkdtempSync, rmSync, writeFileSync } from 'node:fs';
import { tmpdir } from 'node:os';
import { join } from 'node:path';
import { expect, it, type TestContext } from 'vitest';
import { ALERT_RULES } from '../../src/tools/cli/templates/alert-rules.js';
import { prometheusMissing } from '../support/servers/prometheus.js';
import { OUTAGES, type Series } from './alert-outages.js';

const HEALTHY: readonly Series[] = [
  ['pulsework_stalls', '0x60'],
  ['pulsework_outbox_leading', '1x60'],
  ['pulsework_subscription_backlog', '90000-1000x60'],
];

function inputOf(target: string, [metric, values, labels = '']: Series): object {
  return { series: `${metric}{${target},${labels}}`, values };
}

/** A rule test that expects exactly these alerts, with these labels of a service, after an hour. */
function ruleTest(input: readonly object[], firing: readonly string[]): object {
  return {
    interval: '1m',
    input_series: input,
    promql_expr_test: [
      {
        expr: 'count by (alertname, job, app) (ALERTS{alertstate="firing"})',
        eval_time: '59m',
        exp_samples: firing.map((labels) => ({ labels: `{${labels}}`, value: 1 })),
      },
    ],
  };
}

function runPromtool({ skip, onTestFinished }: TestContext, tests: readonly object[]): string {
  const missing = prometheusMissing();
  skip(missing !== undefined, missing);
  const cwd = mkdtempSync(join(tmpdir(), 'pulsework-alerts-'));
  onTestFinished(() => rmSync(cwd, { recursive: true }));
  writeFileSync(join(cwd, 'alerts.yaml'), ALERT_RULES);
  writeFileSync(join(cwd, 'test.json'), JSON.stringify({ rule_files: ['alerts.yaml'], tests }));
  const { stdout, stderr } = spawnSync('promtool', ['test', 'rules', 'test.json'], { cwd, encoding: 'utf8' });
  return stdout + stderr;
}

it.for(OUTAGES)('if %s, only %s fires, although another service is healthy', ([, alert, series], context) => {
  const tests = [
    ['job="billing"', 'job="shipping"'],
    ['job="pods",app="billing"', 'job="pods",app="shipping"'],
  ].map(([broken = '', healthy = '']) =>
    ruleTest(
      [inputOf(broken, series), ...HEALTHY.map((each) => inputOf(healthy, each))],
      [`alertname="Pulsework${alert}",${broken}`],
    ),
  );

  expect(runPromtool(context, tests)).toContain('SUCCESS');
});

it.for([
  ['operator', []],
  ['outage', []],
  ['held-full', ['MessagesWaiting']],
] as const)('a long wait during a pause for "%s" adds the alerts %j', ([reason, alerts], context) => {
  const input = [
    inputOf('job="billing"', ['pulsework_wait_oldest_age', '0+60x60']),
    inputOf('job="billing"', ['pulsework_subscription_paused', '1x60', `pulsework_pause_reason="${reason}"`]),
  ];
  const firing = [...alerts, 'SubscriptionPaused'].map((alert) => `alertname="Pulsework${alert}",job="billing"`);

  expect(runPromtool(context, [ruleTest(input, firing)])).toContain('SUCCESS');
});

it('no alert fires for a deploy, a short restart, a short burst of messages or the queue of a limit', (context) => {
  const input = [
    inputOf('job="billing",instance="old"', ['pulsework_stalls', '0x29 stale']),
    inputOf('job="billing",instance="new"', ['pulsework_stalls', '_x29 0x27 stale _ 0x2']),
    inputOf('job="billing",instance="new"', ['pulsework_subscription_backlog', '0x47 5000x13']),
    inputOf('job="billing",instance="new"', ['pulsework_wait_oldest_age', '_x29 0x17 0+60x13']),
    inputOf('job="billing"', ['pulsework_workflows_wait_oldest_age', '0+60x60', 'pulsework_wait_reason="limit"']),
  ];

  expect(runPromtool(context, [ruleTest(input, [])])).toContain('SUCCESS');
});
