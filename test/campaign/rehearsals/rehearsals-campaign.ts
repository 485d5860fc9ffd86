// `rehearsals`: compares the verdict of `rehearse` on ordinary deploys with what those deploys then do.
import type { Rehearsal } from 'pulsework/operations';
import type { Campaign } from '../campaign.js';
import { chargingRound } from './charging-round.js';
import { hiringRound } from './hiring-round.js';
import { insurerRound } from './insurer-round.js';
import type { Deploy, Round } from './round.js';
import { carryOut, compareEffects, rehearseAll } from './run-deploy.js';

const MOST_ALLOWED = { 'unsafe and not named': 2, 'safe but failed': 1, 'safe but warned of': 2 };
const ROUNDS: Readonly<Record<string, Round>> = { insurer: insurerRound, charging: chargingRound, hiring: hiringRound };
const summaries: string[] = [];

function mistakeOf({ label, cause }: Deploy, { ok, findings }: Rehearsal): keyof typeof MOST_ALLOWED | undefined {
  const reported = findings.filter(({ status }) => status !== 'info');
  if (cause !== undefined) {
    return reported.some(({ message }) => cause.test(message)) ? undefined : 'unsafe and not named';
  }
  if (label === 'inside' || reported.length === 0) return undefined;
  return ok ? 'safe but warned of' : 'safe but failed';
}

export const rehearsalsCampaign: Campaign = {
  name: 'rehearsals',
  says: 'rehearses 60 deploys of a service and carries them out; the findings name the harmful ones and spare the others',
  defaultRuns: 1,
  runLimitMs: 1_800_000,
  choices: { service: Object.keys(ROUNDS), effects: ['check', 'skip'] },
  async run(_seed, _minutes, choices) {
    const round = ROUNDS[choices['service']!]!;
    const { deploys } = round;
    const [unchanged, ...rehearsals] = await rehearseAll(round, [[], ...deploys.map(({ edits }) => edits)]);
    const found = unchanged!.findings.map(({ status, message }) => `${status}: ${message}`).join('; ');
    const advice = (round.advice ?? []).map((message) => `info: ${message}`).join('; ');
    const violations = found === advice ? [] : [`the unchanged release has the findings [${found}], not [${advice}]`];
    for (const [mistake, most] of Object.entries(MOST_ALLOWED)) {
      const names = deploys
        .filter((each, index) => mistakeOf(each, rehearsals[index]!) === mistake)
        .map(({ name }) => name);
      const summary = `${names.length} ${mistake}${names.length === 0 ? '' : ` (${names.join('; ')})`}`;
      summaries.push(summary);
      if (names.length > most) violations.push(summary);
    }
    if (choices['effects'] === 'skip') return violations;
    const expected = await carryOut(round, []);
    for (const { name, label, edits } of deploys) {
      const [harm] = compareEffects(expected, await carryOut(round, edits));
      if ((harm === undefined) !== (label === 'safe')) {
        violations.push(`"${name}" has the label ${label}, but its effects show ${harm ?? 'no harm'}`);
      }
    }
    return violations;
  },
  summary: () => summaries.join(', '),
};
