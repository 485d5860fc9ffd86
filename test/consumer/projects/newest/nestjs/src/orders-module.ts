import { Injectable, Module } from '@nestjs/common';
import { RuntimeRef } from 'pulsework';
import { embedded } from 'pulsework/embedded';
import { PulseworkModule } from 'pulsework/nestjs';
import { WorkflowsRef, memoryWorkflowStore } from 'pulsework/workflow';
import { setTimeout as sleep } from 'node:timers/promises';
import { Billing, Shipping, orders } from './orders.js';

@Injectable()
export class Shop {
  constructor(
    private readonly runtime: RuntimeRef,
    private readonly workflows: WorkflowsRef,
  ) {}

  async order(id: string) {
    await this.runtime.publisher(orders).publish({ id, cents: 4200 });
    const shipping = (await this.workflows.get()).handle(Shipping, id);
    while ((await shipping.describe()) === undefined) await sleep(20);
    return shipping.result();
  }
}

@Module({
  imports: [PulseworkModule.forRoot({ transport: embedded(), workflows: { store: memoryWorkflowStore() } })],
  providers: [Billing, Shipping, Shop],
})
export class OrdersModule {}
