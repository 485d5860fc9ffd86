// `broker-scale`: counts the embedded broker's execution steps with up to a million messages. Machine load does not
// affect the counts.
import { runProgram } from '../../support/process/run-node.js';
import { describeCosts, excessiveGrowth, type OldWorkCosts } from './old-work-growth.js';
import { fasterThanLog, type OperationSteps } from './step-growth.js';
import type { Campaign, Choices } from '../campaign.js';

const SIZES = ['1000', '10000', '100000', '1000000'];
const BYTES_PER_MESSAGE = 300;

class BrokerScaleCampaign implements Campaign {
  readonly name = 'broker-scale';
  readonly says =
    'checks that the embedded broker needs O(log n) steps per operation and at most 300 bytes per message, up to a million messages, and that an old message or transaction holds back only what must wait';
  readonly defaultRuns = 1;
  readonly runLimitMs = 3_600_000;
  readonly choices = { messages: ['1000000', '100000', '10000'] };
  #report: string[] = [];

  summary(): string {
    return this.#report.join('\n');
  }

  async run(_seed: number, _minutes: number, { messages }: Choices): Promise<readonly string[]> {
    const sizes = SIZES.filter((size) => Number(size) <= Number(messages));
    const counted = await runProgram('test/campaign/broker-scale/scale-program.ts', { args: sizes });
    const operations = JSON.parse(counted.stdout) as OperationSteps[];
    const measured = await runProgram('test/campaign/broker-scale/memory-program.ts', { args: sizes.slice(-1) });
    const bytes = JSON.parse(measured.stdout) as Record<string, number>;
    const traffic = String(Number(messages) / 100);
    const beside = await runProgram('test/campaign/broker-scale/old-work-program.ts', { args: [traffic] });
    const costs = JSON.parse(beside.stdout) as OldWorkCosts[];
    this.#report = [
      ...costs.map(describeCosts),
      ...operations.map(
        ({ name, per, steps }) => `${steps.map((each) => each.toFixed(0)).join(', ')} steps per ${per}: ${name}`,
      ),
      ...Object.entries(bytes).map(
        ([kind, each]) => `${each.toFixed(0)} bytes beyond the payload of a message that ${kind}`,
      ),
    ];
    const large = Object.entries(bytes).filter(([, each]) => each > BYTES_PER_MESSAGE);
    return [
      ...operations.flatMap(fasterThanLog),
      ...costs.flatMap(excessiveGrowth),
      ...large.map(([kind, each]) => `a message that ${kind} takes ${each.toFixed(0)} bytes beyond its payload`),
    ];
  }
}

export const brokerScaleCampaign: Campaign = new BrokerScaleCampaign();
