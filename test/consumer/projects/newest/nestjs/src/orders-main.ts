import { NestFactory } from '@nestjs/core';
import { OrdersModule, Shop } from './orders-module.js';

async function main() {
  const app = await NestFactory.createApplicationContext(OrdersModule);
  console.log(await app.get(Shop).order('A-1'));
  await app.close();
}
void main();
