// A handler class and its dependencies. None of them refer to the container.
import { inject, injectable, preDestroy } from 'inversify';
import { success, topic, type Delivery, type Outcome } from 'pulsework';
import { Handler, Subscribe } from 'pulsework/decorators';
import { z } from 'zod';

const Order = z.object({ id: z.string(), customer: z.string() });
export const orders = topic('orders', { payload: Order });

/** An injection token for the interface, so that tests can bind another implementation. */
export const DATABASE = Symbol('Database');

export interface Database {
  save(table: string, id: string): Promise<number>;
}

@injectable()
export class Invoices {
  constructor(@inject(DATABASE) private readonly database: Database) {}

  async create(orderId: string): Promise<string> {
    return `invoice ${await this.database.save('invoices', orderId)}`;
  }
}

@injectable()
@Handler({ subscription: 'invoicing', concurrency: 1 })
export class Invoicing {
  constructor(@inject(Invoices) private readonly invoices: Invoices) {}

  @Subscribe(orders)
  async invoice({ payload: order }: Delivery<z.infer<typeof Order>>): Promise<Outcome> {
    console.log(`order ${order.id} of ${order.customer}: ${await this.invoices.create(order.id)}`);
    return success();
  }

  /** Called on shutdown, after the last delivery. */
  @preDestroy()
  close(): void {
    console.log('Invoicing: closed');
  }
}
