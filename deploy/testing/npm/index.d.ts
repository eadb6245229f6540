/// <reference lib="esnext.disposable" />

export interface Options {
  /** Broker settings, with the same names as in Kafka. */
  settings?: Readonly<Record<string, string | number | boolean>>;
  /** How long to wait for startup. The default is 30,000. */
  timeoutMs?: number;
  /** How many nodes the cluster has. The default is 1. */
  nodes?: number;
  /** Whether to enable fault injection. */
  faults?: boolean;
}

/** A broker or cluster that listens on 127.0.0.1 and uses a temporary directory. */
export interface Broker extends AsyncDisposable {
  /** The value for a client's `bootstrap.servers`. */
  readonly bootstrapServers: string;
  /** The same addresses as a list, as KafkaJS expects them. */
  readonly brokers: string[];
  /** The first node's client port on 127.0.0.1. */
  readonly port: number;
  /** The URL of the schema registry, which starts when it receives its first request. */
  readonly registryUrl: string;
  /** The fault injection API, if fault injection was enabled at startup. */
  readonly faults?: Faults;
  /** Everything that the broker has logged so far. */
  readonly log: string;
  /** Stops the broker and deletes its data. Further calls do nothing. */
  stop(): Promise<void>;
}

/**
 * Starts a new broker, and resolves when it is ready for clients. The broker runs until you call `stop()` or this
 * process exits, and does not keep the process alive. Rejects with the broker's log if a setting is invalid, or if
 * the broker is not ready within `timeoutMs`.
 */
export function start(options: Options & { faults: true }): Promise<Broker & { readonly faults: Faults }>;
export function start(options?: Options): Promise<Broker>;

/** Selects the requests that a fault affects. A request must match every condition that you specify. */
export interface Requests {
  /** The Kafka API name, such as `Produce`, `Fetch` or `OffsetCommit`. */
  request?: string;
  /** A topic that the request refers to. */
  topic?: string;
  /** The sender's `client.id`. */
  clientId?: string;
  /** How many requests to affect. The default is 1. */
  times?: number;
  /** How many matching requests to let through first. */
  skip?: number;
}

/** An injected fault, which waits for matching requests. */
export interface Fault {
  /** The number of affected requests. It is updated before the client can observe the fault. */
  hits(): Promise<number>;
  /** Resolves once the fault has affected `times` requests. Rejects after `timeoutMs`, by default 30,000. */
  wait(timeoutMs?: number): Promise<void>;
  /** Removes the fault, and resolves to the number of affected requests. */
  remove(): Promise<number>;
}

/** Injects faults into the cluster whose fault injection API is at `url`. A failed call rejects with the reason. */
export class Faults {
  constructor(url: string);
  readonly url: string;
  /** Responds with this error, such as `NOT_ENOUGH_REPLICAS`, without processing the request. */
  error(error: string, requests?: Requests): Promise<Fault>;
  /** Processes the request, and delays the response. */
  delay(ms: number, requests?: Requests): Promise<Fault>;
  /** Processes the request, by default a `Produce`, and closes the connection instead of responding. */
  loseResponse(requests?: Requests): Promise<Fault>;
  /** Closes the connection without processing the request. */
  disconnect(requests?: Requests): Promise<Fault>;
  /** Removes all faults. Stopped nodes stay stopped. */
  clear(): Promise<void>;
  /** Closes all client connections, or only those of `clientId`. Resolves to how many were closed. */
  cutConnections(clientId?: string): Promise<number>;
  /** Makes a group's members, or only those with `clientId`, lose their partitions. Resolves to the member count. */
  rebalance(group: string, clientId?: string): Promise<number>;
  /** Moves a partition's leadership to node `to`, or by default to any other node. Resolves to the new leader. */
  moveLeader(topic: string, partition: number, to?: number): Promise<number>;
  /** Fences a transactional producer, and aborts its transaction. */
  fenceProducer(transactionalId: string): Promise<void>;
  /** Stops a node, which keeps its data and its port. Node IDs start at 1. */
  stopNode(node: number): Promise<void>;
  /** Starts a stopped node. */
  startNode(node: number): Promise<void>;
}

/** The path of the `klamm` binary that is bundled with this package. */
export const binary: string;
