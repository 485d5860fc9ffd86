// A page is bundled apart from the routes, but uses the connection that a route has opened.
import { PulseworkError } from 'pulsework';
import { getWorkflows } from '../connection';
import { fulfilment } from '../contracts';

export const dynamic = 'force-dynamic';

export default async function Page() {
  const workflows = await getWorkflows();
  await workflows.start(fulfilment, { id: 'A-1', input: { id: 'A-1', cents: 500 } });
  const error = await workflows.history(fulfilment, 'unknown').catch((thrown) => thrown);
  return <main>{error instanceof PulseworkError ? error.code : 'a foreign error'}</main>;
}
