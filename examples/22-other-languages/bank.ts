// A stand-in for a payment provider. It acts once for each idempotency key, and declines the card "stolen".
// A real provider forgets keys, so its callers also need the lookup of docs/guides/workflows/payments.md.
import { Payment } from './order.js';

export function createBank(log: (line: string) => void) {
  const paymentIdByKey = new Map<string, string>();
  return async (request: Request): Promise<Response> => {
    const key = request.headers.get('idempotency-key');
    const payment = Payment.safeParse(await request.json().catch(() => undefined)).data;
    if (key === null || payment === undefined) return new Response(null, { status: 400 });
    if ('charge' in payment && payment.charge.card === 'stolen') return new Response(null, { status: 402 });
    if (!paymentIdByKey.has(key)) {
      const id = `P-${paymentIdByKey.size + 1}`;
      paymentIdByKey.set(key, id);
      log('charge' in payment ? `charged ${payment.charge.cents} cents as ${id}` : `refunded ${payment.refund}`);
    }
    return Response.json(paymentIdByKey.get(key));
  };
}
