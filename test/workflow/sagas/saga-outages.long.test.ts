// The `saga-outages` campaign, with eight orders.
import { expect, it } from 'vitest';
import { outlastOutage } from '../../campaign/saga-outages/saga-outages-campaign.js';

it('sagas end by themselves after a four-hour outage of a read, a payment, a shipment or a refund', async () => {
  expect(await outlastOutage(2)).toEqual([]);
});
