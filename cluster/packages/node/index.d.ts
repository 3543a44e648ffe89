/** A string such as "250ms" or "30d", or a number of milliseconds. */
export type Duration = string | number;
export type Effect = "error" | "throttle" | "latency" | "lost-response" | "stale-read" | "outage" | "short-page";
export type OutageMode = "fail" | "refuse" | "hang";

export interface Options {
  /** Default: us-east-1, eu-west-1 and ap-southeast-2. */
  regions?: string[];
  /** YAML file of keys to create at start-up. */
  seedFile?: string;
  /** YAML file of accounts, users and roles. */
  identityFile?: string;
  /** Further flags of `meridian serve`. */
  flags?: string[];
  /** Start a new server, even if a shared one or MERIDIAN_ENDPOINT would do. */
  private?: boolean;
  /**
   * Start a private cluster as `meridian up` does, with this many nodes per Region, each in its own process.
   * No Region starts on demand, and `flags` are those of `up`.
   */
  nodes?: number;
  /** 12 digits. Default: 000000000000 for `start`, and a new account for `forTest`. */
  account?: string;
}

export interface RuleOptions {
  operation?: string | string[];
  region?: string | string[];
  /** Default: the handle's account, unless `caller` is set. "*" matches all accounts. */
  account?: string;
  /** The ARN of a user, role or session, or an access key ID. */
  caller?: string;
  key?: string;
  /** The number of matching requests to let through first. */
  skip?: number;
  /** The number of requests to affect. 0, the default, means no limit. */
  count?: number;
  /** The real time after which the rule expires. Default: never. */
  duration?: Duration;
  probability?: number;
  seed?: number;
  /** For "error": a name such as "KMSInternalException". */
  error?: string;
  message?: string;
  /** With "all", a hit also applies to the SDK's retries of the request. */
  attempts?: "one" | "all" | "first" | "fair";
  /** For "latency": a duration or a distribution. */
  latency?: Duration;
  /** For "stale-read": the operation whose latest change is not visible yet. */
  after?: string;
  /** For "outage". */
  mode?: OutageMode;
  /** Do not fail the test if the rule matches no request. */
  optional?: boolean;
}

export interface Rule {
  readonly id: string;
  /** Resolves to the number of requests that the rule has affected. */
  hits(): Promise<number>;
  /** Removes the rule. `hits` keeps its final value. */
  remove(): Promise<void>;
}

export interface LagOptions {
  profile?: string;
  latency?: Duration;
  /** A message class, such as "creation". */
  class?: string;
  from?: string;
  to?: string;
}

/** One attempt that the server received. An SDK's retries share an `invocationId`. */
export interface Call {
  seq: number;
  /** RFC 3339. */
  time: string;
  region: string;
  account: string;
  operation: string;
  keyId: string;
  /** HTTP status; 0 if no response was sent. */
  status: number;
  /** Such as "NotFoundException"; empty on success. */
  error: string;
  /** The effect of the rule that applied, if any. */
  injected: string;
  requestId: string;
  invocationId: string;
  latencyMs: number;
}

export interface ClientConfig {
  endpoint: string;
  region: string;
  credentials: { accessKeyId: string; secretAccessKey: string };
}

/** A server, as one account sees it. */
export interface Meridian {
  /** The endpoint of every Region. */
  readonly url: string;
  readonly account: string;
  /** Returns the configuration for an AWS SDK client. */
  config(region?: string, account?: string): ClientConfig;
  /**
   * Points the AWS clients that are created from now on, also in child processes, at this server and
   * account. The default Region is the first of the option `regions`, or else us-east-1. On a server that lacks that
   * Region, it is the server's first. `stop` restores the environment.
   */
  setEnv(region?: string): void;
  /**
   * Runs set-up code and resolves to its result. Meanwhile `meridian explore` injects no faults into
   * this account's requests.
   */
  setup<T>(callback: () => T | Promise<T>): Promise<T>;
  /** Runs a meridian command and resolves to its standard output. */
  run(...command: string[]): Promise<string>;
  addRule(effect: Effect, options?: RuleOptions): Promise<Rule>;
  /** Stops a Region for all accounts: it serves no requests and exchanges no replication. */
  stopRegion(region: string, options?: { mode?: OutageMode }): Promise<void>;
  /** Starts a stopped Region, and resolves when it serves requests. */
  startRegion(region: string): Promise<void>;
  /** Blocks replication between two Regions, or only from a to b. Both keep serving requests. */
  partition(a: string, b: string, options?: { oneWay?: boolean }): Promise<void>;
  /** Waits up to 30 s for a leader that a majority confirms, and resolves to its name, such as "us-east-1/2". */
  leader(region?: string): Promise<string>;
  /** Waits for a leader, and resolves to the Region's other voters that are running and not isolated. */
  followers(region?: string): Promise<string[]>;
  /** Like `config`, for requests to one node. They bypass the gateway, and so its rules, calls and recordings. */
  nodeConfig(node: string): Promise<ClientConfig>;
  /** Like `config`, for requests that the gateway sends to one node only. `checkConsistency` judges them. */
  pinnedConfig(node: string): Promise<ClientConfig>;
  /** Sends SIGKILL to a node, or to all nodes of a Region. */
  kill(node: string): Promise<void>;
  /** Starts a killed node, and resolves when it is ready. */
  startNode(node: string): Promise<void>;
  /** Sends SIGSTOP to a node, or to all nodes of a Region. */
  pause(node: string): Promise<void>;
  /** Sends SIGCONT to a paused node. */
  resume(node: string): Promise<void>;
  /** Partitions a node from all other nodes, until `heal`. Clients can still reach it. */
  isolate(node: string): Promise<void>;
  /**
   * Records the callback's requests. Then it heals, waits for convergence, and checks the recording. It rejects after a
   * violation or an inconclusive check. If the callback itself fails, the check's failure goes to standard error.
   * After either failure, the recording, a report and the nodes' logs are kept.
   */
  checkConsistency<T>(callback: () => T | Promise<T>): Promise<T>;
  /** Returns the verdicts of the last `checkConsistency`, whether it passed or not. */
  verdicts(): Verdict[];
  /** Selects a lag profile, or adds a replication delay to the current one, in Region time. */
  setLag(lag: LagOptions): Promise<void>;
  /** Selects request quotas by profile, or by requests per second. */
  setThrottle(throttle: { profile?: string; rates?: Record<string, number> }): Promise<void>;
  /** Lets requests see the earlier state for up to `window` after each change. */
  setEventualConsistency(window: Duration, options?: { seed?: number }): Promise<void>;
  /** Ends every fault and restores every setting that this handle has set, and no others. */
  heal(): Promise<void>;
  /** Resolves to Region time. */
  now(): Promise<Date>;
  /** Advances Region time for all accounts, and resolves to the new time. This cannot be undone. */
  advanceClock(by: Duration): Promise<Date>;
  /** Resolves when no replication is pending. The default timeout is 30 s. */
  waitConverged(timeout?: Duration): Promise<void>;
  /**
   * Resolves to the account's requests since this handle was created, oldest first. Rejects if the
   * server's bounded log may have dropped any of them.
   */
  calls(filter?: { operation?: string; region?: string }): Promise<Call[]>;
  /**
   * Restores the environment. Stops the server if this handle started it, and otherwise ends the
   * handle's faults. Rejects if a required rule matched no request.
   */
  stop(): Promise<void>;
}

/** The part of node:test's TestContext that `forTest` uses. */
export interface TestContext {
  name?: string;
  fullName?: string;
  after(cleanup: () => Promise<void>): unknown;
}

/** The part of Vitest's TestContext that `forTest` uses. */
export interface VitestContext {
  task: { name: string; fullTestName?: string; file: { filepath: string } };
  onTestFinished(cleanup: () => Promise<void>): unknown;
}

/** A control API request failed. */
export class ControlError extends Error {
  /** The HTTP status, or 0 if there was no response. */
  status: number;
}

/** Starts a server, or attaches to MERIDIAN_ENDPOINT, and resolves when every Region is ready. */
export function start(options?: Options): Promise<Meridian>;

/** Under Jest, gives the calling test a new account on a shared server. The test's faults end with it. */
export function forTest(options?: Options): Promise<Meridian>;
/** Gives a test a new account on a shared server. The test's faults end with it. */
export function forTest(t: TestContext | VitestContext, options?: Options): Promise<Meridian>;

/** The result of one checker, as `meridian check -o json` prints it. */
export interface Verdict {
  /** The checker's name, such as "linearizable". */
  judge: string;
  /** How many requests it examined. */
  checked: number;
  violation?: string;
  /** Why it was inconclusive, if it was. */
  undecided?: string;
  notes?: string[];
  /** Of all checkers together. Only the first verdict has it. */
  coverage?: {
    answered: number;
    judged: number;
    unjudged?: { reason: string; requests: number }[];
    /** The requests that were not recorded, such as those from `nodeConfig`. */
    bypassed?: number;
    /** Which state of the keys was not judged. */
    caveats?: string[];
  };
  /** For each write operation. Only the verdict "logged" has it. */
  writes?: { operation: string; acknowledged: number; duringFault: number; judged: number }[];
}
