// A hiring and payroll service. The deploys in hiring-round.ts edit this text.
import * as pw from 'pulsework';
import { days, defineHandler, minutes, success, topic, type Delivery } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import type { PulseworkConfig } from 'pulsework/operations';
import * as wf from 'pulsework/workflow';
import { z } from 'zod';
import type { World } from './world.js';

const Application = z.object({
  applicationId: z.string(),
  email: z.string(),
  role: z.enum(['engineer', 'sales', 'intern']),
  salary: z.number(),
  referrer: z.string().nullable(),
});
const Feedback = z.object({ applicationId: z.string(), interviewer: z.string(), score: z.number() });
const Signature = z.object({ applicationId: z.string(), envelopeId: z.string() });
const Timesheet = z.object({ sheetId: z.string(), employeeId: z.string(), week: z.number(), hours: z.number() });
const Expense = z.object({ expenseId: z.string(), category: z.enum(['travel', 'meals']), amount: z.number() });
const Email = z.object({ to: z.string(), template: z.string() });
const Joined = z.object({ type: z.literal('joined'), employeeId: z.string(), team: z.string() });
const Moved = z.object({ type: z.literal('moved'), employeeId: z.string(), team: z.string() });
const Left = z.object({ type: z.literal('left'), employeeId: z.string() });
const Starter = z.object({ applicationId: z.string(), staffNumber: z.string(), role: z.string() });

const applications = topic('applications', { payload: Application });
const feedback = topic('interview-feedback', { payload: Feedback });
const signatures = topic('signatures', { payload: Signature });
const timesheets = topic('timesheets', { payload: Timesheet });
const expenses = topic('expenses', { payload: Expense });
const emails = topic('emails', { payload: Email });
const staff = topic('staff-events', { payload: z.discriminatedUnion('type', [Joined, Moved, Left]) });
const accountRequests = topic('account-requests', { payload: z.string() });
const hires = topic('hires', { payload: z.object({ applicationId: z.string(), salary: z.number() }) });
const doors = [topic<string>('door-berlin'), topic<string>('door-lisbon-2')];

const PASS_MARK = 3;
const ROUNDS = 2;
const EQUIPMENT = ['laptop', 'badge'];
const TEMPLATES: Record<string, string> = { probation: 'Your probation review', goodbye: 'Your last day' };

function workflows(world: World) {
  const basicCheck = wf.defineWorkflow({
    name: 'background-check',
    version: 1,
    input: z.string(),
    async run(flow, applicationId) {
      await flow.sleep('agency', minutes(10));
      await flow.step('identity', () => world.record('check', [applicationId]));
      return { cleared: true };
    },
  });
  const fullCheck = wf.defineWorkflow({
    name: 'background-check',
    version: 2,
    input: z.object({ applicationId: z.string(), years: z.number() }),
    async run(flow, request) {
      await flow.step('order', () => `case-${request.applicationId}`);
      await flow.sleep('agency', minutes(10));
      await flow.step('collect', () => world.record('check', [request.applicationId]));
      return { cleared: true };
    },
  });

  @wf.Workflow('onboarding', { version: 1, input: Starter, publishes: [accountRequests] })
  class Onboarding {
    courses: string[] = [];

    @wf.Signal(z.string())
    trained(course: string) {
      this.courses.push(course);
    }

    async run(flow: wf.ExtendedFlow<Onboarding>, starter: z.infer<typeof Starter>) {
      const id = starter.applicationId;
      await flow.sleep('first-day', minutes(8));
      const request = { topic: accountRequests, input: id, result: z.string() };
      const login = await flow.step('accounts', request, { timeoutMs: minutes(40) });
      await flow.map('equipment', EQUIPMENT, (item) => world.record('equipment', [id, item]));
      await flow.condition('training', () => this.courses.includes('safety'));
      await flow.step('confirm', () => world.record('onboarded', [id, login, starter.role]));
    }
  }

  const hiring = wf.defineWorkflow({
    name: 'hiring',
    version: 1,
    input: Application,
    patches: { current: ['salary-band'] },
    signals: { feedback: Feedback, approved: z.object({ by: z.string() }), signed: Signature },
    publishes: [hires],
    triggers: [
      wf.startOn(applications, { id: ({ payload }) => payload.applicationId }),
      wf.signalOn(feedback, { signal: 'feedback', id: ({ payload }) => payload.applicationId }),
      wf.signalOn(signatures, { signal: 'signed', id: ({ payload }) => payload.applicationId }),
    ],
    async run(flow, application) {
      const id = application.applicationId;
      const staffNumber = flow.uuid();
      const cv = await flow.step('parse-cv', () => ({ recruiter: `recruiter-${id}`, years: 4 }));
      await flow.step('hold-headcount', () => (world.record('seat', [id], staffNumber), `seat-${id}`), {
        compensate: (seat) => world.record('free-seat', [seat]),
      });
      let total = 0;
      for (let round = 0; round < ROUNDS; round++) {
        const verdict = await flow.signal('feedback', { timeoutMs: minutes(20) });
        if (verdict === undefined) throw flow.failure('no feedback');
        total += verdict.score;
      }
      if (total / ROUNDS < PASS_MARK) throw flow.failure('rejected');
      const subject = application.role === 'intern' ? id : { applicationId: id, years: cv.years };
      const check = (await flow.child('background-check', subject)) as { cleared: boolean };
      if (!check.cleared) throw flow.failure('not cleared');
      if (flow.patched('salary-band')) await flow.step('salary-band', () => world.record('band', [id]));
      const approval = await flow.signal('approved');
      const bonus = cv.years >= 3 ? 2_000 : 0;
      const salary = application.salary + bonus;
      await flow.step('send-offer', () => world.record('offer', [id, salary, cv.recruiter, approval.by]));
      const signed = flow.signal('signed');
      const { winner } = await flow.race({ signed, late: flow.sleep('nudge', minutes(7)) });
      if (winner === 'late') await flow.step('nudge', () => world.record('nudge', [application.email]));
      await signed;
      await flow.step('confirm-seat', () => world.record('seat', [id], staffNumber));
      await flow.publish(hires, { applicationId: id, salary });
      const hired = { applicationId: id, staffNumber, role: application.role };
      await flow.startChild(Onboarding, hired, { id: `onboard-${id}` });
    },
  });

  const accrual = wf.defineWorkflow({
    name: 'leave-accrual',
    version: 1,
    input: z.object({ employeeId: z.string(), month: z.number(), balance: z.number() }),
    async run(flow, leave): Promise<void> {
      await flow.sleep('month', minutes(20));
      const balance = leave.balance + 2;
      await flow.step('post', () => world.record('leave', [leave.employeeId, leave.month, balance]));
      if (leave.month < 3) return flow.continueAsNew({ ...leave, month: leave.month + 1, balance });
    },
  });

  const payRun = wf.defineWorkflow({
    name: 'pay-run',
    version: 1,
    input: z.string(),
    async run(flow, company) {
      const period = wf.scheduledTime(flow)!.getUTCHours();
      await flow.step('calculate', () => period);
      await flow.sleep('review', minutes(10));
      await flow.step('transfer', () => world.record('salaries', [company, period]));
    },
  });

  // Managers create the schedules of this workflow.
  const digest = wf.defineWorkflow({
    name: 'team-digest',
    version: 1,
    input: z.string(),
    run: (flow, team) => flow.step('send', () => world.record('digest', [team])),
  });

  return {
    store: wf.memoryWorkflowStore(),
    definitions: [hiring, basicCheck, fullCheck, Onboarding, accrual, payRun, digest],
    schedules: [{ workflow: payRun, id: 'monthly', cron: '30 * * * *', timeZone: 'UTC', input: 'acme' }],
  };
}

export function release(world: World): PulseworkConfig {
  const once = pw.idempotent(timesheets, {
    key: ({ payload }) => payload.sheetId,
    scope: 'timesheets',
    store: world.idempotency,
    ttlMs: days(30),
  });

  @Handler({ subscription: 'payroll' })
  class Payroll {
    @Subscribe(timesheets, { idempotent: once })
    addHours({ payload }: Delivery<z.infer<typeof Timesheet>>) {
      world.record('hours', [payload.employeeId, payload.week, payload.hours]);
      return success();
    }
  }

  @Handler({ subscription: 'directory', type: 'key-shared', ordering: 'key' })
  class Directory {
    @Subscribe(staff, { when: { type: 'joined' } })
    add({ payload }: Delivery<z.infer<typeof Joined>>) {
      world.record('joined', [payload.employeeId, payload.team]);
      const review = { to: payload.employeeId, template: 'probation' };
      return success(emails.message(review, { deliverAfterMs: minutes(22) }));
    }

    @Subscribe(staff, { when: { type: 'moved' } })
    move({ payload }: Delivery<z.infer<typeof Moved>>) {
      world.record('moved', [payload.employeeId, payload.team]);
      return success();
    }

    @Subscribe(staff, { when: { type: 'left' } })
    remove({ payload }: Delivery<z.infer<typeof Left>>) {
      world.record('left', [payload.employeeId]);
      return success(emails.message({ to: payload.employeeId, template: 'goodbye' }));
    }
  }

  const mail = defineHandler({
    name: 'mail',
    source: emails,
    subscription: 'mailer',
    handle: ({ payload }) => (world.record('email', [payload.to, TEMPLATES[payload.template]]), success()),
  });
  const reimburse = defineHandler({
    name: 'reimburse',
    source: expenses,
    subscription: 'finance',
    retryTopic: true,
    redelivery: { maxDeliveries: 10, backoff: pw.fixedBackoff(minutes(4)) },
    handle({ payload }) {
      if (!world.isReady(payload.expenseId, minutes(14))) return pw.retry('the receipt is not scanned yet');
      world.record('reimburse', [payload.expenseId, payload.amount]);
      return success();
    },
  });
  const createAccount = defineHandler({
    name: 'create-account',
    source: accountRequests,
    subscription: 'it',
    publishes: [wf.workflowEvents('onboarding')],
    handle(delivery) {
      if (!world.isReady(`account ${delivery.payload}`, minutes(8))) return pw.defer(minutes(3));
      return wf.stepResult(delivery, `login-${delivery.payload}`);
    },
  });
  const attendance = defineHandler({
    name: 'attendance',
    source: doors,
    subscription: 'attendance',
    handle: ({ payload }) => (world.record('present', [payload]), success()),
  });

  return { handlers: [Payroll, Directory, mail, reimburse, createAccount, attendance], workflows: workflows(world) };
}
