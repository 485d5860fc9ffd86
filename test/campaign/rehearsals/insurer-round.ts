// The traffic of the claims service, and 60 deploys of it.
import { inside, safe, unsafe, type Deploy, type Round } from './round.js';

const WAIT = "const upload = await flow.signal('uploaded'";
const COOL = "await flow.sleep('cooling-off', minutes(10));";
const CURRENCY = "currency: z.string().default('EUR'),";

const deploys: Deploy[] = [
  unsafe('rename a step', /load-cover/, ["'load-cover'", "'load-policy'"]),
  unsafe('add an acknowledgement step', /acknowledge/, [WAIT, `await flow.step('acknowledge', () => null); ${WAIT}`]),
  unsafe('drop the screening', /screen/, ["await flow.step('screen'", "if (false) await flow.step('screen'"]),
  unsafe('raise the assessment threshold', /assessment/, ['> 50_000', '> 80_000']),
  unsafe('rename a field of a step result', /load-cover|excess/, ['excessCents', 'deductibleCents']),
  inside(
    'nest the bank details',
    ['iban: `DE-${claimId}`', 'bank: { iban: `DE-${claimId}` }'],
    ['cover.iban', 'cover.bank.iban'],
  ),
  unsafe(
    'keep the excess in euros',
    /load-cover|excess/,
    ['excessCents: 5_000', 'excess: 50'],
    ['cover.excessCents', '(cover.excess * 100)'],
  ),
  unsafe('upper-case the tiers', /load-cover|tier/, ["'gold'", "'GOLD'"]),
  inside(
    'return an object from the reservation',
    ['`R-${claimId}`)', '{ id: `R-${claimId}` })'],
    ['[reserveId]', '[reserveId.id]'],
  ),
  unsafe(
    'rename a field of a child result',
    /assessment|damageCents/,
    ['{ damageCents: job', '{ lossCents: job'],
    ['assessed.damageCents', 'assessed.lossCents'],
  ),
  safe('rename a field of a child input while no child runs', ['claimedCents', 'amountClaimed']),
  unsafe('rename the child workflow', /assessment/, ["name: 'assessment'", "name: 'loss-assessment'"]),
  unsafe('raise a version and drop the old one', /instalments/, [
    "name: 'instalments',\n    version: 1",
    "name: 'instalments',\n    version: 2",
  ]),
  unsafe('forget to register the survey', /survey/, ['assessment, survey, instalments', 'assessment, instalments']),
  unsafe('rename a signal that a client sends', /decided/, ['decided', 'reviewed']),
  unsafe(
    'rename a field of a signal',
    /decided|reviewer/,
    ['by: z.string()', 'reviewer: z.string()'],
    ['decision.by', 'decision.reviewer'],
  ),
  unsafe('rename the verdicts', /verdict|decided/, ["'accept'", "'approve'"], ["'decline'", "'reject'"]),
  unsafe(
    'prefix the workflow ids',
    /\bids?\b/,
    ['=> payload.claimId', '=> `claim-${payload.claimId}`'],
    ['=> upload.payload.claimId', '=> `claim-${upload.payload.claimId}`'],
  ),
  unsafe('address uploads by document', /\bids?\b/, ['=> upload.payload.claimId', '=> upload.payload.documentId']),
  unsafe('remove the upload trigger', /documents/, [
    "wf.signalOn(uploads, { signal: 'uploaded', id: (upload) => upload.payload.claimId }),",
    '',
  ]),
  unsafe('require a new claim field', /channel/, [CURRENCY, `${CURRENCY} channel: z.string(),`]),
  unsafe('drop a kind of claim', /kind/, [", 'travel']", ']']),
  unsafe('make a nullable field optional', /broker/, ['z.string().nullable()', 'z.string().optional()']),
  unsafe('change the default currency', /currency/, ["default('EUR')", "default('GBP')"]),
  unsafe('validate payment ids as UUIDs', /paymentId/, ['paymentId: z.string()', 'paymentId: z.uuid()']),
  unsafe('rename a field of a delayed message', /template/, ['template', 'templateId']),
  unsafe('rename the reminder topic', /reminders/, ["'reminders'", "'policy-reminders'"]),
  unsafe('rename a subscription', /letters/, ["'letters'", "'mailroom'"]),
  unsafe('rename a handler class', /Ledger|scope/, ['Ledger', 'PremiumLedger']),
  unsafe('prefix the idempotency key', /\bkeys?\b/, ['=> payload.paymentId', '=> `premium:${payload.paymentId}`']),
  unsafe('give the idempotency period in seconds', /ttl/i, ['ttlMs: days(7)', 'ttlMs: 7 * 24 * 60']),
  unsafe('remove a route', /lapsed/, ['issue, lapse,', 'issue,']),
  unsafe('remove the screening handler', /screenings|fraud/, [', screen]', ']']),
  unsafe(
    'rename a field of an output',
    /paidCents|claims-settled/,
    ['paidCents: z.number()', 'amount: z.number()'],
    ['{ claimId, paidCents }', '{ claimId, amount: paidCents }'],
  ),
  unsafe('rename the output topic', /claims-settled/, ["'claims-settled'", "'claim-settlements'"]),
  unsafe('rename the schedule', /reinsurer/, ["id: 'reinsurer'", "id: 'munich-re'"]),
  unsafe('give the upload timeout in seconds', /uploaded/, ['timeoutMs: minutes(30)', 'timeoutMs: 30 * 60']),
  unsafe('lower the attempts below those in use', /maxDeliveries|attempts/, ['maxDeliveries: 8', 'maxDeliveries: 3']),
  inside('book premiums in euros', ['payload.cents]', 'payload.cents / 100]']),
  inside('pay under the policy key', ['decision.by], reference)', 'decision.by], input.kind)']),

  safe(
    'extract a helper',
    [COOL, 'await coolOff(flow);'],
    ['function workflows(', "const coolOff = (flow) => flow.sleep('cooling-off', minutes(10));\nfunction workflows("],
  ),
  safe(
    'rename local variables',
    ['const cover', 'const policy'],
    ['cover.', 'policy.'],
    ['(upload) => upload.', '(message) => message.'],
  ),
  safe('add log lines', [COOL, `flow.log.info('accepted', { by: decision.by }); ${COOL}`]),
  safe(
    'add a step behind a patch',
    ['input: Claim,', "input: Claim, patches: { current: ['acknowledge'] },"],
    [WAIT, `if (flow.patched('acknowledge')) await flow.step('acknowledge', () => null); ${WAIT}`],
  ),
  safe('add a last step', [
    "world.record('survey', [claimId]));",
    "world.record('survey', [claimId])); await flow.step('count', () => 1);",
  ]),
  safe('add an optional claim field', [CURRENCY, `${CURRENCY} channel: z.string().optional(),`]),
  safe('add a defaulted message field', [
    'template: z.string()',
    "template: z.string(), locale: z.string().default('de')",
  ]),
  safe('add a kind of claim', ["'travel']", "'travel', 'pet']"]),
  safe('add an unread field to a step result', ["tier: 'gold',", "tier: 'gold', region: 'north',"]),
  safe('raise the concurrency', ['concurrency: 8', 'concurrency: 32']),
  safe('raise the attempts', ['maxDeliveries: 8', 'maxDeliveries: 12']),
  safe('give a step a timeout', [
    "world.record('report', [job.claimId, visit.assessor]))",
    "world.record('report', [job.claimId, visit.assessor]), { timeoutMs: 30_000 })",
  ]),
  safe(
    'rename a class and keep its name',
    ['class Ledger', 'class PremiumLedger'],
    ['[Ledger,', '[PremiumLedger,'],
    ["{ subscription: 'ledger' }", "{ name: 'Ledger', subscription: 'ledger' }"],
  ),
  safe('rewrite the idempotency key', [
    '({ payload }) => payload.paymentId',
    '(delivery) => delivery.payload.paymentId',
  ]),
  safe('keep idempotency records longer', ['days(7)', 'days(30)']),
  safe('add a version beside the old one', [
    'definitions: [claim,',
    "definitions: [wf.defineWorkflow({ name: 'survey', version: 2, input: z.string(), async run(flow, id) { await flow.sleep('wait', minutes(15)); await flow.step('mail', () => world.record('survey', [id])); } }), claim,",
  ]),
  safe('add a workflow', [
    'definitions: [claim,',
    "definitions: [wf.defineWorkflow({ name: 'complaint', version: 1, input: z.string(), run: (flow) => flow.step('file', () => 1) }), claim,",
  ]),
  safe('add a handler', [
    ', screen]',
    ", screen, defineHandler({ name: 'count', source: premiums, subscription: 'analytics', initialPosition: 'latest', handle: () => success() })]",
  ]),
  safe('limit the assessments', ["name: 'assessment',", "name: 'assessment', limits: { concurrency: 50 },"]),
  safe('wait a little longer for documents', ['timeoutMs: minutes(30)', 'timeoutMs: minutes(33)']),
];

export const insurerRound: Round = {
  source: new URL('insurer.ts', import.meta.url),
  outputs: ['claims-settled'],
  advice: [
    '"claim" version 1 is a saga, but these steps do not say how they are compensated: "load-cover", "screen", "pay"',
  ],
  deploys,
  act(fleet, client, number, age) {
    const claimId = `C-${number}`;
    const policyId = `P-${number}`;
    const hasDocuments = number % 7 !== 0;
    if (age === 0) {
      // The last claim is for travel, so that a worker of the new release gets one whichever workers were replaced first.
      const kind = ['travel', 'motor', 'home'][number % 3];
      const broker = number % 2 === 0 ? null : 'acme';
      const claim = { claimId, policyId, kind, amountCents: 30_000 + (number % 4) * 20_000, broker };
      return fleet.publish('claims-filed', claim, { key: claimId });
    }
    if (age === 1) {
      return fleet.publish('policy-events', { type: 'issued', policyId, holder: 'Ann' }, { key: policyId });
    }
    // The bank sends each payment again in its next statement.
    if (age === 2 || age === 21) return fleet.publish('premiums', { paymentId: `pay-${number}`, policyId, cents: 900 });
    if (age === 3) return client.start('instalments', { id: policyId, input: { policyId, period: 1 } });
    if (age === 14 && hasDocuments) {
      return fleet.publish('documents', { claimId, documentId: `D-${number}`, pages: 3 }, { key: claimId });
    }
    if (age === 38 && hasDocuments) {
      return client.signal('claim', claimId, 'decided', { verdict: number % 5 === 0 ? 'decline' : 'accept', by: 'Bo' });
    }
    if (age === 50 && number % 3 === 0) {
      return fleet.publish('policy-events', { type: 'lapsed', policyId }, { key: policyId });
    }
    return undefined;
  },
};
