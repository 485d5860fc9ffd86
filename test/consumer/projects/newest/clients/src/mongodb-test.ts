// The MongoDB driver and Mongoose, with a real server.
import { describe } from 'node:test';
import { MongoClient, type Collection, type MongoClientOptions } from 'mongodb';
import mongoose from 'mongoose';
import { LOST_SERVERS, refusingPort } from './ports.js';
import { ServerProcess } from './server-process.js';
import { HOST, doesNotMatch, ignore, matches } from './trials.js';

const server = await ServerProcess.mongodb();
const impatient = { serverSelectionTimeoutMS: 1_000 };

const urlOf = (port: number): string => `mongodb://${HOST}:${port}/shop`;
const ordersAt = (port: number, options: MongoClientOptions = {}): Collection<{ _id: string }> =>
  new MongoClient(urlOf(port), options).db().collection('orders');

describe('Mongoose', () => {
  for (const [fault, open] of LOST_SERVERS) {
    matches(fault, async () => mongoose.createConnection(urlOf(await open()), impatient).asPromise());
  }
  matches('an operation that waits for the first connection', async () => {
    const connection = mongoose.createConnection(urlOf(await refusingPort())).on('error', ignore);
    const schema = new mongoose.Schema({}, { bufferTimeoutMS: 500, autoCreate: false, autoIndex: false });
    return connection.model('Receipt', schema).create({});
  });
  doesNotMatch('an invalid document', /ValidationError/, () => {
    const connection = mongoose.createConnection(urlOf(server.port));
    return connection.model('Receipt', new mongoose.Schema({ cents: { type: Number, min: 1 } })).create({ cents: -1 });
  });
});

describe('the MongoDB driver', () => {
  for (const [fault, open] of LOST_SERVERS) matches(fault, async () => ordersAt(await open(), impatient).findOne());
  doesNotMatch('a duplicate key', /E11000/, () => ordersAt(server.port).insertMany([{ _id: 'A' }, { _id: 'A' }]));
  // Its code is that of gRPC's UNAVAILABLE.
  doesNotMatch('a type mismatch', /code: 14\b/, () =>
    new MongoClient(urlOf(server.port)).db().command({ find: 'orders', limit: 'many' }),
  );
  doesNotMatch('a slow query', /MongoNetworkTimeoutError/, () =>
    ordersAt(server.port, { socketTimeoutMS: 1_000 }).findOne({ $where: 'sleep(5000)' }),
  );
  const orders = ordersAt(server.port, impatient);
  matches('a server that has stopped since the last query', async () => {
    await orders.findOne();
    await server.stop();
    return orders.findOne();
  });
  matches('a bulk write to that stopped server', () => orders.insertMany([{ _id: 'B' }]));
});
