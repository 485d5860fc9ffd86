// A sample of the `workflow-uuids` campaign.
import { expect, it } from 'vitest';
import { countRepeatedUuids } from '../../../campaign/workflow-uuids/workflow-uuids-campaign.js';

it('flow.uuid() does not repeat in 200,000 runs', () => {
  expect(countRepeatedUuids(1, 200_000)).toBe(0);
});
