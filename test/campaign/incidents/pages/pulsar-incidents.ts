// The drills of docs/guides/pulsar-incidents.md.
import type { PageDrills } from '../drill.js';

export const pulsarIncidents: PageDrills = { drills: [] };
