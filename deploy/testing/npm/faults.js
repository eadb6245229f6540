// Fault injection, through the HTTP API of a broker started with `faults: true`. index.d.ts describes the interface.
"use strict";

class Faults {
  constructor(url) {
    this.url = url.replace(/\/$/, "");
  }

  error(error, requests) {
    return this.#inject({ effect: "error", error }, requests);
  }

  delay(ms, requests) {
    return this.#inject({ effect: "delay", delay_ms: Math.round(ms) }, requests);
  }

  loseResponse(requests) {
    return this.#inject({ effect: "lose-response" }, requests);
  }

  disconnect(requests) {
    return this.#inject({ effect: "disconnect" }, requests);
  }

  async clear() {
    await call("DELETE", `${this.url}/faults`);
  }

  async cutConnections(clientId) {
    return (await this.#post("cut-connections", { client_id: clientId })).connections;
  }

  async rebalance(group, clientId) {
    return (await this.#post("rebalance", { group, client_id: clientId })).members;
  }

  async moveLeader(topic, partition, to) {
    return (await this.#post("move-leader", { topic, partition, to })).leader;
  }

  async fenceProducer(transactionalId) {
    await this.#post("fence-producer", { transactional_id: transactionalId });
  }

  async stopNode(node) {
    await this.#post("stop-node", { node });
  }

  async startNode(node) {
    await this.#post("start-node", { node });
  }

  // Unknown conditions are passed on, so that the API rejects a misspelt one.
  async #inject(effect, { clientId, ...conditions } = {}) {
    const { id } = await this.#post("faults", { client_id: clientId, ...conditions, ...effect });
    const url = `${this.url}/faults/${id}`;
    return {
      hits: async () => (await call("GET", url)).hits,
      wait: async (timeoutMs = 30_000) => void (await call("POST", `${url}/wait`, { timeout_ms: timeoutMs })),
      remove: async () => (await call("DELETE", url)).hits,
    };
  }

  #post(path, fields) {
    return call("POST", `${this.url}/${path}`, fields);
  }
}

async function call(method, url, fields) {
  const answer = await fetch(url, { method, body: JSON.stringify(fields) });
  const body = await answer.json();
  if (!answer.ok) throw new Error(body.message);
  return body;
}

exports.Faults = Faults;
