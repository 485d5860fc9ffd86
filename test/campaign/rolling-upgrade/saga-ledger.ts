// The shop's own records of the sagas. Like a payment provider, the ledger ignores a repeated idempotency key.
import type pg from 'pg';

interface Entry {
  readonly kind: 'charge' | 'refund' | 'shipment' | 'correction';
  /** The key of the charge that the entry makes, refunds or ships on. */
  readonly charge: string;
}

export class SagaLedger {
  readonly #pool: pg.Pool;
  readonly #table: string;

  constructor(pool: pg.Pool, schema: string) {
    this.#pool = pool;
    this.#table = `${schema}_ledger`;
  }

  async createTable(): Promise<void> {
    await this.#pool.query(`CREATE TABLE ${this.#table} (id text, kind text, key text PRIMARY KEY, charge text)`);
  }

  async charge(id: string, key: string): Promise<string> {
    await this.#add(id, 'charge', key, key);
    return key;
  }

  refund(id: string, key: string, charge: string): Promise<void> {
    return this.#add(id, 'refund', key, charge);
  }

  ship(id: string, key: string, charge: string): Promise<void> {
    return this.#add(id, 'shipment', key, charge);
  }

  /** Removes the causes of the order's failures. */
  correct(id: string): Promise<void> {
    return this.#add(id, 'correction', `correction of ${id}`, '');
  }

  async isCorrected(id: string): Promise<boolean> {
    return (await this.chargesOf(id, 'correction')).length > 0;
  }

  async chargesOf(id: string, kind: Entry['kind']): Promise<string[]> {
    const select = `SELECT charge FROM ${this.#table} WHERE id = $1 AND kind = $2`;
    return (await this.#pool.query<Entry>(select, [id, kind])).rows.map(({ charge }) => charge);
  }

  async findViolations(id: string, mustShip: boolean): Promise<string[]> {
    const refunded = await this.chargesOf(id, 'refund');
    const shipped = await this.chargesOf(id, 'shipment');
    const kept = (await this.chargesOf(id, 'charge')).filter((charge) => !refunded.includes(charge));
    const violations: string[] = [];
    if (new Set(refunded).size < refunded.length) violations.push(`saga ${id} refunded a charge twice`);
    if (shipped.length !== (mustShip ? 1 : 0) || kept.join() !== shipped.join()) {
      violations.push(`saga ${id} shipped on the charges [${shipped.join()}], and kept [${kept.join()}]`);
    }
    return violations;
  }

  async #add(id: string, kind: Entry['kind'], key: string, charge: string): Promise<void> {
    const insert = `INSERT INTO ${this.#table} VALUES ($1, $2, $3, $4) ON CONFLICT DO NOTHING`;
    await this.#pool.query(insert, [id, kind, key, charge]);
  }
}
