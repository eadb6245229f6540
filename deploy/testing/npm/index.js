// A Kafka broker for tests, without Docker. index.d.ts describes the interface.
"use strict";

const { spawn } = require("node:child_process");
const { mkdtemp, rm } = require("node:fs/promises");
const { tmpdir } = require("node:os");
const { join } = require("node:path");
const { Faults } = require("./faults.js");

// The line with which `klamm cluster test` says that it is ready.
const READY = /^\{"bootstrap_servers":.*\n/m;
const STOP_MS = 10_000;

async function start({ settings = {}, timeoutMs = 30_000, nodes = 1, faults = false } = {}) {
  const flags = Object.entries(settings).map(([name, value]) => `--set=${name}=${value}`);
  flags.push(`--nodes=${nodes}`, ...(faults ? ["--faults"] : []));
  const folder = await mkdtemp(join(tmpdir(), "klamm-"));
  // It is detached because Ctrl-C must not end the script before it has removed the folder.
  const child = spawn("/bin/sh", [join(__dirname, "broker.sh"), folder, ...flags], {
    stdio: ["pipe", "ignore", "pipe"],
    detached: true,
  });
  let log = "";
  child.on("error", (error) => (log += `${error.message}\n`));
  child.stderr.setEncoding("utf8").on("data", (text) => (log += text));
  const closed = new Promise((resolve) => child.once("close", resolve));
  let stopped;
  const stop = () => (stopped ??= end(child, closed, folder));

  let timer;
  const addresses = await new Promise((resolve, reject) => {
    child.stderr.on("data", function look() {
      const ready = READY.exec(log);
      if (!ready) return;
      child.stderr.off("data", look);
      resolve(JSON.parse(ready[0]));
    });
    closed.then(() => reject("did not start"));
    timer = setTimeout(reject, timeoutMs, `was not ready after ${timeoutMs} ms`);
  })
    .finally(() => clearTimeout(timer))
    .catch(async (reason) => {
      await stop();
      throw new Error(`the broker ${reason}:\n${log}`);
    });

  for (const handle of [child, child.stdin, child.stderr]) handle.unref();
  return {
    port: Number(addresses.bootstrap_servers.split(",")[0].split(":")[1]),
    bootstrapServers: addresses.bootstrap_servers,
    brokers: addresses.bootstrap_servers.split(","),
    registryUrl: addresses.registry_url,
    faults: faults ? new Faults(addresses.faults_url) : undefined,
    get log() {
      return log;
    },
    stop,
    [Symbol.asyncDispose]: stop,
  };
}

async function end(child, closed, folder) {
  // A broker that is just being launched misses the signal, and a pipe that another process holds does not close.
  child.stdin.destroy();
  signal(child, "SIGTERM");
  // The timer also keeps this process alive until the broker has ended.
  const timer = setTimeout(signal, STOP_MS, child, "SIGKILL");
  child.ref();
  await closed;
  clearTimeout(timer);
  await rm(folder, { recursive: true, force: true });
}

function signal(child, name) {
  if (child.pid === undefined || child.exitCode !== null || child.signalCode !== null) return;
  try {
    process.kill(-child.pid, name);
  } catch (error) {
    // The group has just ended. macOS reports that as EPERM.
    if (error.code !== "ESRCH" && error.code !== "EPERM") throw error;
  }
}

exports.start = start;
exports.Faults = Faults;
exports.binary = join(__dirname, "bin", "klamm");
