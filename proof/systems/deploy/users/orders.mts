// A user's tests with the npm package. test_for_tests.py compiles them where the package is installed, and runs them.
import assert from "node:assert/strict";
import { test } from "node:test";
import kafkajs from "kafkajs";
import { start } from "klamm";

test("a record reaches a group", async () => {
  await using broker = await start({ settings: { "num.partitions": 3 } });
  const kafka = new kafkajs.Kafka({ brokers: [broker.bootstrapServers], logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer();
  await producer.connect();
  await producer.send({ topic: "orders", messages: [{ value: "tea", partition: 2 }] });
  await producer.disconnect();
  const consumer = kafka.consumer({ groupId: "billing", maxWaitTimeInMs: 100 });
  await consumer.subscribe({ topic: "orders", fromBeginning: true });
  const value = await new Promise((resolve) => consumer.run({ eachMessage: async (it) => resolve(it.message.value) }));
  await consumer.disconnect();
  assert.equal(String(value), "tea");
});

test("a wrong setting is named", () => assert.rejects(start({ settings: { "num.partitions": "many" } }), /num.partitions/));

test("a start that takes too long is ended", () => assert.rejects(start({ timeoutMs: 0 }), /not ready/));

test("brokers run side by side", async () => {
  const began = performance.now();
  const brokers = [];
  while (brokers.length < 10) brokers.push(await start());
  console.log(`a start took ${Math.round((performance.now() - began) / 10)} ms`);
  assert.equal(new Set(brokers.map((broker) => broker.port)).size, 10);
  await Promise.all([...brokers, ...brokers].map((broker) => broker.stop()));
});

test("the registry answers", async () => {
  await using broker = await start();
  assert.deepEqual(await (await fetch(`${broker.registryUrl}/subjects`)).json(), []);
  assert.equal(broker.faults, undefined);
});

test("a producer of a cluster meets each fault", async () => {
  await using cluster = await start({ nodes: 3, faults: true });
  const { brokers, faults } = cluster;
  const retry = { initialRetryTime: 10, retries: 20 };
  const kafka = new kafkajs.Kafka({ brokers, clientId: "shop", retry, logLevel: kafkajs.logLevel.NOTHING });
  const producer = kafka.producer({ retry });
  await producer.connect();
  const send = async () => Number((await producer.send({ topic: "orders", messages: [{ value: "tea" }] }))[0].baseOffset);
  assert.equal(await send(), 0);

  const requests = { request: "Produce", clientId: "shop" };
  const all = [
    await faults.error("NOT_ENOUGH_REPLICAS", requests),
    await faults.disconnect(requests),
    await faults.loseResponse(),
    await faults.delay(10, requests),
  ];
  await assert.rejects(all[0].wait(0), /hit 0 of 1 times/);
  assert.equal(await send(), 2);
  assert.deepEqual(await Promise.all(all.map((fault) => fault.hits())), [1, 1, 1, 1]);
  assert.equal(await all[0].remove(), 1);
  await faults.clear();

  assert.equal(await faults.moveLeader("orders", 0, 2), 2);
  await faults.stopNode(2);
  assert.equal(await send(), 3);
  await faults.startNode(2);
  assert.ok((await faults.cutConnections("shop")) > 0);
  await producer.disconnect();
  await assert.rejects(faults.rebalance("billing"), /billing/);
  await assert.rejects(faults.fenceProducer("shop-1"), /shop-1/);
});
