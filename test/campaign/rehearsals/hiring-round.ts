// The traffic of the hiring service, and 60 ordinary deploys of it.
import { inside, safe, unsafe, type Edit, type Round } from './round.js';

const before = (text: string, added: string): Edit => [text, `${added}\n${text}`];
const after = (text: string, added: string): Edit => [text, `${text}\n${added}`];
const PARSE = "const cv = await flow.step('parse-cv'";
const APPROVAL = "const approval = await flow.signal('approved');";
const BAND = "if (flow.patched('salary-band')) ";
const PATCHES = "patches: { current: ['salary-band'] },";
const CHECK = "const check = (await flow.child('background-check', subject)) as { cleared: boolean };";
const CLEARED = "if (!check.cleared) throw flow.failure('not cleared');";
const RETURN = 'return { handlers: [';
const DEFINITIONS = 'return {\n    store:';
const KEY = 'key: ({ payload }) => payload.sheetId';

// prettier-ignore
const deploys = [
  unsafe('record consent before reading the CV', /consent/, before(PARSE, "await flow.step('consent', () => true);")),
  unsafe('run the background check only after the approval', /background-check/, [CHECK, ''], [CLEARED, ''], after(APPROVAL, CHECK + CLEARED)),
  unsafe('stop nudging candidates', /nudge/, ["const { winner } = await flow.race({ signed, late: flow.sleep('nudge', minutes(7)) });", ''], ["if (winner === 'late') await flow.step('nudge', () => world.record('nudge', [application.email]));", '']),
  unsafe('add a third interview', /feedback/, ['ROUNDS = 2', 'ROUNDS = 3']),
  unsafe('raise the pass mark', /rejected|background-check/, ['PASS_MARK = 3', 'PASS_MARK = 4']),
  unsafe('let interns skip the approval', /approved/, [APPROVAL, "const approval = application.role === 'intern' ? { by: 'manager' } : await flow.signal('approved');"]),
  unsafe('rename the approval signal', /approved/, ['approved: z', 'budgetApproved: z'], ["signal('approved')", "signal('budgetApproved')"]),
  safe('require a cost centre in approvals', ['z.object({ by: z.string() })', 'z.object({ by: z.string(), costCentre: z.string() })']),
  unsafe('rename years to experience in the parsed CV', /experience/, ['years: 4', 'experience: 4'], ['cv.years', 'cv.experience']),
  unsafe('return a status from background checks', /status|cleared/, ['{ cleared: true }', "{ status: 'clear' }"], ['!check.cleared', "check.status !== 'clear'"]),
  unsafe('rename the onboarding workflow', /onboarding/, ["'onboarding'", "'employee-onboarding'"]),
  unsafe('raise the version of the pay run in place', /pay-run/, ["'pay-run',\n    version: 1", "'pay-run',\n    version: 2"]),
  unsafe('give interns the full check and delete the basic one', /background-check/, ['hiring, basicCheck,', 'hiring,'], ["application.role === 'intern' ? id : ", '']),
  unsafe('clean up the salary band patch', /salary-band/, [BAND, ''], [PATCHES, '']),
  unsafe('add a headset to the starter kit', /equipment/, ["['laptop', 'badge']", "['headset', 'laptop', 'badge']"]),
  unsafe('close hirings that take too long', /timeout/i, after(PATCHES, 'timeoutMs: minutes(35),')),
  unsafe('prefix the ids of hirings', /\bid\b/, ['id: ({ payload }) => payload.applicationId', 'id: ({ payload }) => `hiring-${payload.applicationId}`']),
  unsafe('rename balance to balanceDays in leave accrual', /balanceDays/, ['balance: z.number()', 'balanceDays: z.number()'], ['leave.balance', 'leave.balanceDays'], ['+ 1, balance }', '+ 1, balanceDays: balance }']),
  unsafe('move the pay run to later in the period', /monthly/, ["'30 * * * *'", "'45 * * * *'"]),
  unsafe('let a digest cover several teams', /team-digest/, ["input: z.string(),\n    run: (flow, team)", "input: z.array(z.string()),\n    run: (flow, teams)"], ["'digest', [team]", "'digest', [teams.join()]"]),
  unsafe('add a correlation id to hirings', /uuid/, before('const staffNumber = flow.uuid();', "const correlationId = flow.uuid(); flow.log.info('hiring', { correlationId });")),
  unsafe('move account requests to the IT naming scheme', /account-requests/, ["'account-requests'", "'it-account-requests'"]),
  unsafe('return the mailbox with the login', /accounts/, ['input: id, result: z.string()', 'input: id, result: z.object({ login: z.string(), mailbox: z.string() })'], ['const login = await', 'const { login } = await'], ['`login-${delivery.payload}`', "{ login: `login-${delivery.payload}`, mailbox: 'inbox' }"]),
  unsafe('rename the payroll method', /addHours/, ['addHours(', 'bookTimesheet(']),
  unsafe('deduplicate timesheets by employee and week', /key/, [KEY, 'key: ({ payload }) => `${payload.employeeId}/${payload.week}`']),
  unsafe('rename the subscription of the mailer', /mailer/, ["'mailer'", "'notifications'"]),
  unsafe('add a locale to emails', /locale/, ['template: z.string() }', 'template: z.string(), locale: z.string() }'], ["template: 'probation' }", "template: 'probation', locale: 'en' }"], ["template: 'goodbye' }", "template: 'goodbye', locale: 'en' }"]),
  unsafe('rename the moved event to transferred', /moved/, ["literal('moved')", "literal('transferred')"], ["type: 'moved'", "type: 'transferred'"]),
  unsafe('give up on receipts sooner', /maxDeliveries|attempts/, ['maxDeliveries: 10', 'maxDeliveries: 3']),
  unsafe('validate expense amounts as whole numbers', /amount/, ['amount: z.number()', 'amount: z.number().int().positive()']),
  unsafe('find the door topics by a pattern', /door-lisbon-2/, ['source: doors', 'source: { pattern: /door-[a-z]+/ }']),
  unsafe('make the referrer optional instead of nullable', /referrer/, ['z.string().nullable()', 'z.string().optional()']),
  unsafe('convert salaries to cents at the edge', /salary/, ['  salary: z.number(),\n', '  salary: z.number().transform((euros) => euros * 100),\n'], ['application.salary + bonus', 'application.salary / 100 + bonus']),
  unsafe('rename the safety course', /training/, ["includes('safety')", "includes('health-and-safety')"]),
  unsafe('protect the check agency with a limit on hirings', /limit/, after(PATCHES, 'limits: { concurrency: 2 },')),
  inside('rename recruiter to owner in the parsed CV', ['{ recruiter: ', '{ owner: '], ['cv.recruiter', 'cv.owner']),
  inside('return the budget with the seat', ['`seat-${id}`)', "{ seatId: `seat-${id}`, budget: 'main' })"], ["'free-seat', [seat]", "'free-seat', [seat.seatId]"]),
  inside('rename the probation template', ['{ probation:', "{ 'probation-review':"], ["template: 'probation'", "template: 'probation-review'"]),
  inside('key seats by application', ['[id], staffNumber)', '[id], id)']),
  inside('skip expenses whose receipt is missing', ["pw.retry('the receipt", "pw.skip('the receipt"]),

  safe('log and tag hirings', before(PARSE, "flow.log.info('new application', { id }); flow.setAttributes({ role: application.role });")),
  safe('record consent behind a patch', [PATCHES, "patches: { current: ['salary-band', 'consent'] },"], before(PARSE, "if (flow.patched('consent')) await flow.step('consent', () => true);")),
  safe('retire the salary band patch', [BAND, ''], ['{ current: [', '{ retired: [']),
  safe('add a version of the pay run with an audit step', ['payRun, digest]', 'payRun, auditedPayRun, digest]'], ['workflow: payRun', 'workflow: auditedPayRun'], before(DEFINITIONS, "const auditedPayRun = wf.defineWorkflow({ name: 'pay-run', version: 2, input: z.string(), async run(flow, company) { await flow.step('audit', () => true); await flow.sleep('review', minutes(10)); const period = wf.scheduledTime(flow).getUTCHours(); await flow.step('transfer', () => world.record('salaries', [company, period])); } });")),
  safe('add a source with a default to applications', after('referrer: z.string().nullable(),', "source: z.string().default('website'),")),
  safe('accept applications from designers', ["'sales', 'intern'", "'sales', 'intern', 'designer'"]),
  safe('tune the payroll and mail handlers', ['{ idempotent: once }', '{ idempotent: once, concurrency: 4, timeoutMs: 30_000 }'], after("subscription: 'mailer',", 'concurrency: 2,')),
  safe('give the CV parser a timeout and more attempts', ['years: 4 }))', 'years: 4 }), { timeoutMs: 30_000, redelivery: { maxDeliveries: 20 } })']),
  safe('handle a new promoted event', ['Moved, Left]', "Moved, Left, z.object({ type: z.literal('promoted'), employeeId: z.string() })]"], before("@Subscribe(staff, { when: { type: 'left' } })", "@Subscribe(staff, { when: { type: 'promoted' } }) promote() { return success(); }")),
  safe('rename the payroll class and keep its name', ["{ subscription: 'payroll' }", "{ name: 'Payroll', subscription: 'payroll' }"], ['class Payroll', 'class Timesheets'], ['[Payroll,', '[Timesheets,']),
  safe('share one id function between the triggers', ['id: ({ payload }) => payload.applicationId', 'id: byApplication'], before('const PASS_MARK', 'const byApplication = (message) => message.payload.applicationId;')),
  safe('move the timesheet key into a helper', [KEY, 'key: (delivery) => sheetKey(delivery.payload)'], before('const PASS_MARK', 'function sheetKey(sheet) { return sheet.sheetId; }')),
  safe('add a query for finished courses', before('@wf.Signal(z.string())', '@wf.Query(z.array(z.string())) progress() { return this.courses; }')),
  safe('update the wiki at the end of onboarding', after('[id, login, starter.role]));', "await flow.step('wiki', () => true);")),
  safe('wait longer for feedback', ['timeoutMs: minutes(20)', 'timeoutMs: minutes(30)']),
  safe('drop the unused interviewer from feedback', ['interviewer: z.string(), ', '']),
  safe('feed new timesheets to analytics', [RETURN, `${RETURN}defineHandler({ name: 'analytics', source: timesheets, subscription: 'analytics', initialPosition: 'latest', handle: () => success() }), `]),
  safe('add a scheduled purge of old CVs', ['payRun, digest]', 'payRun, digest, purge]'], ['schedules: [', "schedules: [{ workflow: purge, id: 'purge', cron: '5 * * * *', timeZone: 'UTC', input: null }, "], before(DEFINITIONS, "const purge = wf.defineWorkflow({ name: 'purge-cvs', version: 1, input: z.null(), run: (flow) => flow.step('purge', () => 0) });")),
  safe('return the skills from the CV parser and log them', ['years: 4 }', "years: 4, skills: ['sql'] }"], after(APPROVAL, "flow.log.info('approved', { skills: cv.skills ?? [] });")),
  safe('read the doors of a new office', ["topic<string>('door-berlin'),", "topic<string>('door-berlin'), topic<string>('door-oslo'),"]),
];

export const hiringRound: Round = {
  source: new URL('hiring.ts', import.meta.url),
  outputs: ['hires'],
  advice: [
    '"hiring" version 1 is a saga, but these steps do not say how they are compensated: "parse-cv", "salary-band", "send-offer", "nudge", "confirm-seat"',
    '"background-check" version 1 is a saga, but these steps do not say how they are compensated: "identity"',
    'no unfinished run needs patch "salary-band" of "hiring" version 1',
  ],
  deploys,
  act(fleet, client, number, age) {
    const applicationId = `A${number}`;
    const employeeId = `E${number}`;
    const isRejected = number % 5 === 0;
    const score = isRejected ? 2 : 3 + (number % 2);
    const staffEvent = (event: object) => fleet.publish('staff-events', { employeeId, ...event }, { key: employeeId });
    const about = (name: string, rest: object) =>
      fleet.publish(name, { applicationId, ...rest }, { key: applicationId });
    const sendTimesheet = () =>
      fleet.publish('timesheets', { sheetId: `S${number}`, employeeId, week: 1, hours: 30 + number });
    const sendFeedback = () => about('interview-feedback', { interviewer: `I${age}`, score });
    const actions: Record<number, () => Promise<unknown> | undefined> = {
      0: () =>
        about('applications', {
          email: `${applicationId}@example.com`,
          role: ['engineer', 'sales', 'intern'][number % 3],
          salary: 40_000 + number * 100,
          referrer: number % 2 === 0 ? null : 'E1',
        }),
      1: () => client.start('leave-accrual', { id: employeeId, input: { employeeId, month: 1, balance: number } }),
      2: () => staffEvent({ type: 'joined', team: 'support' }),
      3: sendTimesheet,
      4: () => fleet.publish('expenses', { expenseId: `X${number}`, category: 'meals', amount: 10 + number / 2 }),
      5: () =>
        number === 4
          ? client.schedules.set('team-digest', 'support', { cron: '10,50 * * * *', input: 'support' })
          : undefined,
      7: sendFeedback,
      9: () => fleet.publish(number % 2 === 0 ? 'door-berlin' : 'door-lisbon-2', employeeId),
      13: sendFeedback,
      15: () => staffEvent({ type: 'moved', team: 'sales' }),
      // The time clock sends each sheet twice.
      18: sendTimesheet,
      31: () => (isRejected ? undefined : client.signal('hiring', applicationId, 'approved', { by: 'manager' })),
      34: () => (number % 3 === 0 ? staffEvent({ type: 'left' }) : undefined),
      42: () => (isRejected ? undefined : about('signatures', { envelopeId: `V${number}` })),
      68: () => (isRejected ? undefined : client.signal('onboarding', `onboard-${applicationId}`, 'trained', 'safety')),
    };
    return actions[age]?.();
  },
};
