import { cancelOrder } from '../../cancel-order';
import { getWorkflows } from '../../connection';

export async function POST(request) {
  return cancelOrder(await getWorkflows(), await request.text());
}
