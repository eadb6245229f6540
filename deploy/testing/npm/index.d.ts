/// <reference lib="esnext.disposable" />

export interface Options {
  /** The broker's settings, under Kafka's names. */
  settings?: Readonly<Record<string, string | number | boolean>>;
  /** How long the start may take. The default is 30,000. */
  timeoutMs?: number;
  /** How many nodes the cluster has. The default is 1. */
  nodes?: number;
  /** Whether faults on demand are turned on. */
  faults?: boolean;
}

/** A broker, or a cluster of them, with ports on 127.0.0.1 and a temporary folder. */
export interface Broker extends AsyncDisposable {
  /** The value for a client's `bootstrap.servers`. */
  readonly bootstrapServers: string;
  /** The same addresses as a list, as KafkaJS takes them. */
  readonly brokers: string[];
  /** The first node's port for clients, on 127.0.0.1. */
  readonly port: number;
  /** The URL of its schema registry, which starts with its first request. */
  readonly registryUrl: string;
  /** Its faults on demand, if it was started with them. */
  readonly faults?: Faults;
  /** All that the broker has logged so far. */
  readonly log: string;
  /** Ends the broker and removes its data. Further calls do nothing. */
  stop(): Promise<void>;
}

/**
 * Starts a new broker, and resolves when it serves clients. It runs until `stop()` or the end of this process,
 * which it does not keep alive. Rejects with the broker's log if a setting is refused, or after `timeoutMs`.
 */
export function start(options: Options & { faults: true }): Promise<Broker & { readonly faults: Faults }>;
export function start(options?: Options): Promise<Broker>;

/** The requests that a fault hits: those that meet all the conditions that are given. */
export interface Requests {
  /** Kafka's name of their kind, such as `Produce`, `Fetch` or `OffsetCommit`. */
  request?: string;
  /** A topic that they name. */
  topic?: string;
  /** Their `client.id`. */
  clientId?: string;
  /** How many are hit. The default is 1. */
  times?: number;
  /** How many pass first. */
  skip?: number;
}

/** A fault that waits for requests. */
export interface Fault {
  /** How many requests it has hit. A hit counts before the client can notice it. */
  hits(): Promise<number>;
  /** Resolves once it has hit all its requests, and rejects after `timeoutMs`, by default 30,000. */
  wait(timeoutMs?: number): Promise<void>;
  /** Removes it, and resolves to its hits. */
  remove(): Promise<number>;
}

/** The faults of the cluster whose API is at `url`. A call that is refused rejects with the reason. */
export class Faults {
  constructor(url: string);
  readonly url: string;
  /** Answers with the error of this name, such as `NOT_ENOUGH_REPLICAS`, without carrying the request out. */
  error(error: string, requests?: Requests): Promise<Fault>;
  /** Carries the request out, and answers late. */
  delay(ms: number, requests?: Requests): Promise<Fault>;
  /** Carries the request out, by default a `Produce`, and closes its connection in place of the response. */
  loseResponse(requests?: Requests): Promise<Fault>;
  /** Closes the request's connection, without carrying it out. */
  disconnect(requests?: Requests): Promise<Fault>;
  /** Removes all faults. Stopped nodes stay stopped. */
  clear(): Promise<void>;
  /** Cuts the open connections of one client id or of all, and resolves to their number. */
  cutConnections(clientId?: string): Promise<number>;
  /** Makes a group's members, or those of one client id, lose their partitions. Resolves to their number. */
  rebalance(group: string, clientId?: string): Promise<number>;
  /** Makes node `to` lead a partition, or any other node. Resolves to the new leader. */
  moveLeader(topic: string, partition: number, to?: number): Promise<number>;
  /** Fences a transactional producer, and aborts its transaction. */
  fenceProducer(transactionalId: string): Promise<void>;
  /** Stops a node, which keeps its data and its port. Nodes count from 1. */
  stopNode(node: number): Promise<void>;
  /** Starts a stopped node. */
  startNode(node: number): Promise<void>;
}

/** The path of the program `klamm` that this package carries. */
export const binary: string;
