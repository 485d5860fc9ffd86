import { runBilling } from './billing.js';

void runBilling().then(console.log);
