import { Test } from '@nestjs/testing';
import { OrdersModule, Shop } from './orders-module.js';

it('ships a paid order', async () => {
  const app = await Test.createTestingModule({ imports: [OrdersModule] }).compile();
  await app.init();
  try {
    expect(await app.get(Shop).order('A-1')).toBe('parcel-A-1');
  } finally {
    await app.close();
  }
}, 60_000);
