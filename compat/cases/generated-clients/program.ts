// Writes the five records and a whole topic with the generated types, and keeps a mirror of the partitions' leaders.

import createClient from "openapi-fetch";
import type { components, paths } from "./yakt.js";

declare const process: { argv: string[] };

const client = createClient<paths>({ baseUrl: process.argv[2] });
const leaders = new Map<string, number | null>();
let cursor = "0";

async function call<T>(request: Promise<{ data?: T; error?: { error: string } }>): Promise<T> {
  const { data, error } = await request;
  if (data === undefined) throw new Error(error?.error);
  return data;
}

function apply(change: components["schemas"]["DeltaJson"]): void {
  if (change.kind === "partition") {
    if (change.op === "set") leaders.set(change.key, change.value.leader ?? null);
    else leaders.delete(change.key);
  } else if (change.kind === "topic" && change.op === "set") {
    // @ts-expect-error A topic has no leader.
    change.value.leader;
  } else if (change.kind === "topic") {
    // @ts-expect-error The deletion of a topic has no value.
    change.value.id;
  }
}

async function printMirror(): Promise<void> {
  for (let more = true; more; ) {
    const page = await call(client.GET("/v1/deltas", { params: { query: { after: cursor, limit: 3 } } }));
    if (page.full) leaders.clear();
    page.changes.forEach(apply);
    ({ cursor, more } = page);
  }
  console.log("leaders:", JSON.stringify([...leaders].sort()));
}

const broker = { brokerId: 7, brokerHost: "127.0.0.1", brokerPort: 9092, rackId: "north" };
await call(client.POST("/register_broker", { body: { name: "RegisterBrokerRecord", fields: broker } }));
const { topicUUID } = await call(client.POST("/create_topic", { body: { name: "TopicRecord", fields: { name: "likes" } } }));
const partition = { topicUUID, partitionId: 0, replicas: [7], ISR: [7], leader: 7 };
await call(client.POST("/create_partition", { body: { name: "PartitionRecord", fields: partition } }));
await call(client.POST("/record_producer", { body: { name: "ProducerIdsRecord", fields: { brokerId: 7 } } }));
await call(client.POST("/v1/topics", { body: { name: "clicks", partitions: 2, config: { "retention.ms": 1000 } } }));
await printMirror();

await call(
  client.POST("/register_broker_change", {
    body: { name: "RegistrationChangeBrokerRecord", fields: { brokerId: 7, brokerStatus: "FENCED" } },
  }),
);
await printMirror();

for (const record of Object.values(await call(client.POST("/broker_mgmt", { body: { offset: 0 } })))) {
  if (record.name === "RegisterBrokerRecord") console.log("broker:", record.fields.rackId, record.fields.brokerStatus);
}
