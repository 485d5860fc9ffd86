// The AGENTS.md of a new project, which coding assistants read.
import type { PackageManager } from '../package-managers.js';

export const agentInstructions = (manager: PackageManager): string => `# Working in this project

This service uses Pulsework, a framework for Apache Pulsar handlers and durable workflows.
Look up its API in the installed manual: \`node_modules/pulsework/llms.txt\` lists the
pages in \`node_modules/pulsework/docs\`.

Run \`${manager.name} run check\` and \`${manager.test}\` after each change.

## Rules for workflow code

A workflow's code is replayed from its history, and the replay skips finished steps.

- Do all I/O, and call services, inside \`flow.step\`. Outside a step, await only \`flow\`.
- Outside a step, the clock shows \`flow.now()\`, and a random value or a timer blocks the run.
  Use \`flow.uuid()\`, \`flow.random()\` and \`flow.sleep()\`. Generate a secret inside a step.
- Read settings, feature flags and state in the process, such as a cache or a variable of
  a module, inside a step. A strict test does not reset that state.
- Return a step's result as plain data. A step must not change a variable or field
  that workflow code reads.
- Await each \`flow\` operation. Use \`flow.map\` or \`for...of\`, not \`forEach(async ...)\`.
- Inside a step, call nothing on \`flow\` apart from \`flow.log\`.
- A step can run more than once. Pass its \`idempotencyKey\` to the service that it calls.
- If any step may need undoing, give every step a \`compensate\`: a function for a payment,
  \`'unnecessary'\` for a read or a mail, and \`'impossible'\` for a shipment.
  Copy the steps in \`src/shipping.ts\`, and their test.
- For a decline, return \`poison()\`. A thrown error says that the effect is unknown.
- A \`catch\` block must rethrow every error that it does not expect, because
  cancellations and deadlines are errors too.
- To add, remove, rename or reorder the steps of a deployed workflow, use \`flow.patched\`
  with its name in \`patches.current\`, or a new \`version\`.
  Read \`node_modules/pulsework/docs/guides/workflows/workflow-versioning.md\`.
- Test workflows with \`strict: true\` and \`stepResults\`, and commit \`step-results.json\`.
- Within a version, a step must return what it returned before. Accept a changed result
  only if the code also handles the old one, which waiting runs hold.
- Providers forget idempotency keys, so a step or handler that pays must look for an earlier
  payment first. Read \`node_modules/pulsework/docs/guides/workflows/payments.md\`.
`;
