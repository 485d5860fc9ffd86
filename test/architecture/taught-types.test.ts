// Users learn one type for a flow, one for a step and one for a handle. The older types remain for released programs.
import ts from 'typescript-6';
import { expect, it } from 'vitest';
import { manualPages } from './markdown.js';
import { filesUnder, parse, textOf } from './source-files.js';

const SUCCESSOR_BY_TYPE = {
  Flow: 'ExtendedFlow',
  WorkflowContext: 'ExtendedFlow',
  FullFlow: 'ExtendedFlow',
  FlowOf: 'ExtendedFlow',
  StepContext: 'ExtendedStep',
  RunningStep: 'ExtendedStep',
  WorkflowHandle: 'ExtendedHandle',
  HandleOf: 'ExtendedHandle',
};

it('no page, example or template names an older flow, step or handle type', () => {
  const older = new RegExp(`(?<=[\`{<:,] ?|type )(${Object.keys(SUCCESSOR_BY_TYPE).join('|')})\\b`, 'g');
  const pages = manualPages.filter((path) => !path.startsWith('docs/upgrading') && !path.startsWith('docs/internals/'));
  const uses = [...pages, ...filesUnder('examples', 'src/cli/templates')].flatMap((path) =>
    (textOf(path).match(older) ?? []).map((type) => `${path}: ${type}`),
  );

  expect('import type { Flow, HandleOf } from; (flow: FlowOf<unknown>, next: ExtendedFlow)'.match(older)).toHaveLength(
    3,
  );
  expect(uses).toEqual([]);
});

it.each(Object.entries(SUCCESSOR_BY_TYPE))('%s is tagged @advanced, and its comment names %s', (type, successor) => {
  const declaration = filesUnder('src/workflow')
    .map(textOf)
    .filter((text) => text.includes(`export interface ${type}`))
    .flatMap((text) => parse(text).statements)
    .find((statement) => ts.isInterfaceDeclaration(statement) && statement.name.text === type);
  const comment = declaration?.getFullText().slice(0, declaration.getLeadingTriviaWidth());

  expect(comment).toContain('@advanced');
  expect(comment).toContain(`\`${successor}\``);
});
