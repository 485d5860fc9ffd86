// A change names the `state` that its dialog showed. Runs have the same rule in `requestAction`, which the CLI shares.
import { HttpError, type RouteRequest } from './route.js';

/** @param subject such as `handler "charge"`. @throws HttpError 409 */
export function requireShownState(request: RouteRequest, current: string, subject: string): void {
  if ((request.optionalText('state') ?? current) === current) return;
  throw new HttpError(409, `${subject} has changed since it was shown; review it and try again`);
}
