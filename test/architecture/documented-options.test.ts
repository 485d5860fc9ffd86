// Every member of a public option type must appear in its section of the reference, or have a docstring.
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { codeSpans, firstColumn, sectionOf } from './markdown.js';
import { filesUnder, isTypeScript, parse, textOf } from './source-files.js';

/** Type names by page and section. */
const SECTIONS: Record<string, Record<string, string[]>> = {
  options: {
    'Handler definition': ['HandlerDefinitionOptions', 'BatchHandlerDefinitionOptions', 'SubscribeOptions'],
    'Handler options': ['HandlerOptions'],
    redelivery: ['RedeliveryPolicyOptions'],
    exponentialBackoff: ['ExponentialBackoffOptions'],
    batch: ['BatchOptions'],
    deliveryPause: ['DeliveryPauseOptions'],
    transactional: ['TransactionalOptions'],
    Delivery: ['Delivery'],
    topic: ['TopicOptions'],
    'Message options': ['MessageOptions'],
    'Runtime.start': ['RuntimeOptions'],
    'Runtime members': ['Runtime'],
    Stalls: ['StallHealth'],
    explain: ['ExplainOptions'],
    'Definition options': ['WorkflowOptions'],
    'Worker options': ['WorkflowsOptions'],
    healthEndpoint: ['HealthEndpointOptions'],
  },
  stores: {
    PostgreSQL: ['PostgresStoreOptions', 'PostgresAttemptOptions', 'PostgresOutboxOptions', 'PostgresEffectsOptions'],
    SQLite: ['SqliteTableOptions', 'SqliteAttemptOptions', 'SqliteUserDatabaseOptions'],
    File: ['FileAttemptStoreOptions'],
  },
  telemetry: { Options: ['OpenTelemetryOptions'] },
  '../guides/workflows/workflow-steps': { 'Retries and timeouts': ['StepOptions', 'StepPolicy'] },
  'client-options': {
    'Connection options': ['WireOptions'],
    'Consumer options': ['ConsumerOptions'],
    'Producer options': ['ProducerOptions'],
  },
  '../guides/production/dashboard': { Options: ['DashboardOptions'] },
  '../guides/integrations/nestjs': { 'Run a handler': ['PulseworkModuleOptions'] },
  '../guides/handlers/schemas': {
    'Choose a codec': ['KeyValueOptions'],
    'Derive the schema from a validator': ['DeriveOptions'],
  },
  'wire-client': { Transactions: ['TransactionOptions'] },
};

const documented = Object.entries(SECTIONS).flatMap(([page, sections]) =>
  Object.entries(sections).flatMap(([heading, types]) =>
    types.map((type) => ({ path: `docs/reference/${page}.md`, heading, type })),
  ),
);
const sources = filesUnder('src', 'decorators')
  .filter(isTypeScript)
  .map(textOf)
  .map((text) => ({ text, declares: new Set(text.match(/(?<=^export (?:interface|class) )\w+/gm)) }));

function membersOf(type: string): string[] {
  return declarationsOf(type).flatMap(({ name }) => (name !== undefined && ts.isIdentifier(name) ? [name.text] : []));
}

/** The public instance members that an interface or class declares itself. */
function declarationsOf(type: string): (ts.TypeElement | ts.ClassElement)[] {
  const hidden = ts.ModifierFlags.Static | ts.ModifierFlags.Private;
  return sources
    .filter(({ declares }) => declares.has(type))
    .flatMap(({ text }) => [...parse(text).statements])
    .filter((node) => ts.isInterfaceDeclaration(node) || ts.isClassDeclaration(node))
    .filter(({ name }) => name?.text === type)
    .flatMap(({ members }) => [...members])
    .filter((member) => (ts.getCombinedModifierFlags(member) & hidden) === 0)
    .filter((member) => !ts.getJSDocTags(member).some(({ tagName }) => tagName.text === 'internal'));
}

it.each(documented)('$path documents every member of $type', ({ path, heading, type }) => {
  const words = new Set(codeSpans(sectionOf(path, heading)).flatMap((code) => code.split(/\W+/)));
  const members = membersOf(type);

  expect(members).not.toEqual([]);
  expect(members.filter((name) => !words.has(name))).toEqual([]);
});

const TABULATED = [
  'HandlerOptions',
  'RuntimeOptions',
  'Runtime',
  'MessageOptions',
  'Delivery',
  'WireOptions',
  'WorkflowsOptions',
];

it.each(documented.filter(({ type }) => TABULATED.includes(type)))(
  '$path has exactly one row for each member of $type',
  ({ path, heading, type }) => {
    const listed = firstColumn(sectionOf(path, heading)).map((code) => code.replace(/\(.*/, ''));

    expect(listed.toSorted()).toEqual([...new Set(membersOf(type))].toSorted());
  },
);

it.each([
  { heading: 'flow', types: ['ExtendedFlow'] },
  { heading: 'Step argument', types: ['ExtendedStep', 'TransactionalStep', 'RunningStep'] },
  { heading: 'Child options', types: ['AwaitedChildOptions', 'ChildOptions'] },
])('the table "$heading" lists each own and inherited member once', ({ heading, types }) => {
  const listed = firstColumn(sectionOf('docs/reference/options.md', heading)).map((code) => code.replace(/\(.*/, ''));

  expect(listed.toSorted()).toEqual([...new Set(types.flatMap(membersOf))].toSorted());
});

it('option types that the manual does not cover have a docstring on every optional member', () => {
  const exported = new Set(textOf('test/architecture/public-api.txt').match(/\b\w+Options\b/g));
  for (const { type } of documented) exported.delete(type);
  const bare = [...exported].flatMap((type) =>
    declarationsOf(type)
      .filter((member) => (member as ts.TypeElement).questionToken !== undefined)
      .filter((member) => ts.getJSDocCommentsAndTags(member).length === 0)
      .map(({ name }) => `${type}.${name?.getText()}`),
  );

  expect(exported).toContain('BrokerOptions');
  expect(bare).toEqual([]);
});

it.each([
  'TlsOptions',
  'BasicAuthenticationOptions',
  'ConsoleLoggerOptions',
  'TestWorkflowOptions',
  'ReplayHistoryOptions',
  'CrashScenario',
  'CrashOptions',
  'CheckSagaOptions',
  'SagaScenario',
  'SagaRun',
  'Dashboard',
  'TableOptions',
  'TableHealth',
  'DeadLettersOptions',
  'DeadLetterQuery',
  'PurgeOptions',
  'RedriveOptions',
  'PublishJsonOptions',
  'TailOptions',
  'ProvisionOptions',
  'StartOptions',
  'ResultOptions',
  'SignalSendOptions',
  'ExtendedHandle',
  'ForkOptions',
  'RetryWorkflowOptions',
  'SignalWithStartOptions',
  'UpdateOptions',
  'WorkflowClientOptions',
  'WorkflowFilter',
  'ProgressOptions',
  'ExtendedFlow',
  'SignalOptions',
  'FailureOptions',
  'UpdateHandlerOptions',
  'ChildOptions',
  'RunningStep',
  'RemoteStep',
  'StepFailureOptions',
  'StreamOptions',
  'ScheduleOptions',
  'StartOnOptions',
  'SignalOnOptions',
  'WirePublisherOptions',
  'BatchingOptions',
  'WireSubscribeOptions',
  'WireConsumerOptions',
  'WireReaderOptions',
  'NegativeAckTrackerOptions',
  'AckTimeoutTrackerOptions',
  'OrderedAdmissionOptions',
])('every member of %s has a docstring', (type) => {
  const members = declarationsOf(type);
  // The overloads of a method can share one docstring.
  const described = members.filter((member) => ts.getJSDocCommentsAndTags(member).length > 0);
  const names = new Set(described.map(({ name }) => name?.getText()));

  expect(members).not.toEqual([]);
  expect(members.map(({ name }) => name?.getText()).filter((name) => !names.has(name))).toEqual([]);
});
