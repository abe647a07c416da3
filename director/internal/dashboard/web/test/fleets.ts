// Starts the fleets that the browser tests look at. They run on a loopback network of their own.
import { type ChildProcess, execFile, spawn } from "node:child_process";
import { createSocket } from "node:dgram";
import { once } from "node:events";
import { appendFile, mkdtemp, readFile, rm, writeFile } from "node:fs/promises";
import { tmpdir } from "node:os";
import { dirname, join } from "node:path";
import { setTimeout as sleep } from "node:timers/promises";
import { promisify } from "node:util";
import type { Overview } from "../src/schema";

const rhumb = process.env.RHUMB!;
const run = promisify(execFile);

/** Bounds every wait. Waits end as soon as their condition holds, so only failing tests take this long. */
export const patience = 90_000;

/** Calls check until it stops throwing, and returns its result. */
export async function eventually<T>(check: () => Promise<T>): Promise<T> {
  for (const deadline = Date.now() + patience; ; await sleep(100)) {
    try {
      return await check();
    } catch (error) {
      if (Date.now() > deadline) throw error;
    }
  }
}

const running = new Set<ChildProcess>();
process.on("exit", () => running.forEach((child) => child.kill("SIGKILL")));
for (const signal of ["SIGINT", "SIGTERM"]) process.on(signal, () => process.exit(1));

function start(args: string[], dir: string, env: Record<string, string> = {}): ChildProcess {
  const child = spawn(rhumb, args, { cwd: dir, env: { TMPDIR: dir, RHUMB_HOME: dir, ...env }, stdio: ["ignore", "pipe", "pipe"] });
  let log = "";
  child.stdout.resume();
  child.stderr.on("data", (chunk) => (log = (log + String(chunk)).slice(-4000)));
  child.on("exit", (code) => {
    running.delete(child);
    if (code) console.error(`rhumb ${args.join(" ")} exited with status ${code}:\n${log}`);
  });
  running.add(child);
  return child;
}

async function kill(child: ChildProcess): Promise<void> {
  if (child.kill("SIGKILL")) await once(child, "exit");
}

export const prompt = "a private prompt";
export const regionNames = ["us-east", "eu-west", "ap-northeast"];

/** Reserves a loopback /16 until the process exits, the way that the Go tests do (layout.Random). */
async function claimNet(): Promise<string> {
  for (let n = 100; n < 255; n++) {
    const claim = createSocket("udp4").bind(7945, `127.${n}.255.254`).unref();
    if (await once(claim, "listening").then(() => true, () => false)) return `127.${n}`;
  }
  throw new Error("no loopback network is free");
}

const net = await claimNet();

/** Three regions and a director at the addresses that rhumb demo uses, within the reserved network. */
export class Fleet {
  readonly url = `http://${net}.0.1:8088/`;
  token = "";
  protected dir = "";
  /** The environment of the operator's commands. */
  protected env: Record<string, string> = {};

  /** Runs a shell command in the fleet's folder, as an operator would. */
  async shell(command: string): Promise<void> {
    await run("sh", ["-ec", command], { cwd: this.dir, env: { PATH: `${dirname(rhumb)}:${process.env.PATH}`, ...this.env } });
  }

  gateway(region: string): string {
    return `${net}.${regionNames.indexOf(region) + 1}.1`;
  }

  async get<T>(path: string): Promise<T> {
    const response = await fetch(`${this.url}api/v1/${path}`, { headers: { Authorization: `Bearer ${this.token}` } });
    return (await response.json()) as T;
  }

  /** Returns the region that DNS gives a client. */
  async dig(label: string, client: string): Promise<string | undefined> {
    const name = label ? `${label}.inference.test` : "inference.test";
    const { stdout } = await run("dig", [`@${net}.0.1`, "-p", "5300", name, "A", `+subnet=${client}/24`, "+short"]);
    return regionNames.find((region) => this.gateway(region) === stdout.trim());
  }

  /** Sends a short request to a region's gateway, and returns its status and ID once it has ended. */
  async generate(region: string, model: string): Promise<{ status: number; id: string }> {
    const response = await fetch(`http://${this.gateway(region)}:8080/v2/models/${model}/generate_stream`, {
      method: "POST", body: JSON.stringify({ text_input: prompt, parameters: { stream: true, max_tokens: 8 } }),
    });
    await response.text();
    return { status: response.status, id: response.headers.get("X-Request-Id")! };
  }

  async ready(): Promise<void> {
    await eventually(async () => {
      const { regions } = await this.get<Overview>("overview");
      const serving = regions.filter((region) => region.state === "ready" && region.models.every((model) => model.pods_taking > 0));
      if (serving.length < regionNames.length) throw new Error(`not ready: ${JSON.stringify(regions)}`);
    });
  }

  async stop(): Promise<void> {
    await Promise.all([...running].map(kill));
    if (this.dir) await rm(this.dir, { recursive: true });
  }
}

export class Demo extends Fleet {
  readonly net = `${net}.0.0/16`;

  /** Starts rhumb demo, and returns the first line that it prints. */
  async start(): Promise<string> {
    let output = "";
    this.dir = await mkdtemp(join(tmpdir(), "rhumb-browser-"));
    start(["demo", "--net", this.net], this.dir).stdout!.on("data", (chunk) => (output += String(chunk)));
    await this.ready();
    this.env = { RHUMB_ADMIN: `${net}.0.1:8088`, RHUMB_OPERATOR: /RHUMB_OPERATOR="(.*)"/.exec(output)![1]! };
    return output.split("\n")[0]!;
  }
}

/** rhumb serve with 3,002 API keys, in front of a simulated pod and an address where nothing listens. */
export class Standalone extends Fleet {
  /** The last millisecond of the previous month, and the first of this one. The usage file has 2 requests in the one and 3 in the other. */
  readonly turnOfMonth = [-1, 0].map((offset) => new Date(Date.parse(new Date().toISOString().slice(0, 7)) + offset).toISOString());

  async start(): Promise<void> {
    this.dir = await mkdtemp(join(tmpdir(), "rhumb-browser-"));
    this.env = { RHUMB_HOME: this.dir };
    await this.shell("rhumb teams set research --tokens-per-month 2k && rhumb teams set support --budget 1500.25");
    await this.shell("rhumb keys create alice --team research --tokens-per-day 1k > alice.token");
    await this.shell("rhumb keys create batch --model llama --priority low --expires 90d --requests-per-minute 60 --tokens-per-day 5M");
    const idle = (_: unknown, i: number) => `  - {id: team-${1000 + i}, hash: ${"ab".repeat(32)}${i === 0 ? ', expires: "2020-01-01T00:00:00Z"' : ""}}\n`;
    await this.shell("rhumb keygen pepper");
    await writeFile(join(this.dir, "keys.yaml"), `keys:\n${Array.from({ length: 3000 }, idle).join("")}`);
    const record = (side: number, i: number) => JSON.stringify({
      time: this.turnOfMonth[side], request_id: `carol-${i}`, key: "carol", model: "llama", region: "local", pod: "pod",
      status: 200, outcome: "served", input_tokens: 10, output_tokens: 5,
    });
    await writeFile(join(this.dir, "usage.jsonl"), `${[0, 0, 1, 1, 1].map(record).join("\n")}\n`);
    const pod = start(["pod", "--listen", `${net}.1.11:8000`, "--metrics-listen", ""], this.dir);
    this.killPod = () => kill(pod);
    start(["serve", "--listen", `${net}.1.1:8080`, "--admin", `${net}.0.1:8088`,
      "--backend", `http://${net}.1.11:8000,http://${net}.1.12:8000`], this.dir, this.env);
    await eventually(async () => {
      const response = await this.sendAsAlice("llama");
      if (!response.ok) throw new Error(await response.text());
    });
    await this.shell("rhumb routes set chat llama");
    this.token = (await readFile(join(this.dir, "admin.token"), "utf8")).trim();
  }

  async sendAsAlice(model: string): Promise<Response> {
    return fetch(`http://${net}.1.1:8080/v2/models/${model}/generate`, {
      method: "POST",
      headers: { Authorization: `Bearer ${(await readFile(join(this.dir, "alice.token"), "utf8")).trim()}` },
      body: JSON.stringify({ text_input: "hi", max_tokens: 4 }),
    });
  }

  killPod = (): Promise<void> => Promise.resolve();
}

/** One process per daemon, with keys, configuration files and admin tokens as in production. Only us-east has mistral, and chat is an alias. */
export class Daemons extends Fleet {
  override token = "read-only-token";
  protected override env = { RHUMB_TOKEN_FILE: "admin.token" };
  /** Settings of each agent, besides those that all such fleets have. */
  protected agentSettings = (region: string): object => ({ region });
  private director?: ChildProcess;
  private readonly agents = new Map<string, ChildProcess>();
  private readonly pods = new Map<string, ChildProcess>();
  private readonly streams = new AbortController();

  private common(name: string, host: string) {
    return {
      gossip: { bind: `${host}:7946`, seeds: [`${net}.0.1:7946`], key_file: "gossip.key" },
      fleet: { ca_file: "fleet.pem", cert_file: `${name}.pem`, key_file: `${name}.key` },
      admin: { listen: `${host}:8088`, token_file: "admin.token", read_token_file: "read.token" },
    };
  }

  async start(): Promise<void> {
    this.dir = await mkdtemp(join(tmpdir(), "rhumb-browser-"));
    await this.shell(`rhumb keygen fleet; rhumb keygen gossip; rhumb keygen director ns1; rhumb keygen operator operator
      echo full-token > admin.token; echo ${this.token} > read.token`);
    await this.prepare();
    const host = `${net}.0.1`;
    await writeFile(join(this.dir, "ns1.yaml"), JSON.stringify({
      ...this.common("ns1", host),
      zone: { name: "inference.test", serial: 1, ns: [{ name: "ns1", addresses: [host] }] },
      director: { dns: { listen: [`${host}:5300`] }, hold: "0s" },
    }));
    this.startDirector();
    const locations = [{ lat: 38.94, lon: -77.45 }, { lat: 53.35, lon: -6.26 }, { lat: 35.68, lon: 139.69 }];
    await Promise.all(regionNames.map((region, i) => this.startRegion(region, locations[i]!)));
    await this.ready();
  }

  protected prepare = (): Promise<void> => Promise.resolve();

  private async startRegion(region: string, location: { lat: number; lon: number }): Promise<void> {
    const host = this.gateway(region);
    const models = region === "us-east" ? ["llama", "mistral"] : ["llama"];
    await this.shell(`rhumb keygen region ${region} --endpoint http://${host}:8080=${host}`);
    await writeFile(join(this.dir, `${region}.yaml`), JSON.stringify({
      ...this.common(region, host),
      agent: {
        name: "a", location, listen: [`${host}:8080`], endpoints: [{ url: `http://${host}:8080`, addresses: [host] }],
        models: models.map((name) => ({ name, slots: 8 })),
        routes: [{ name: "chat", model: "llama" }],
        discovery: [{ type: "static", pods: [{ name: "pod", http: `${host}:8000` }] }],
        ...this.agentSettings(region),
      },
    }));
    this.pods.set(region, start(["pod", "--listen", `${host}:8000`, "--metrics-listen", `${host}:8002`, "--grpc", `${host}:8001`, "--openai", `${host}:9000`,
      "--control", `${host}:8009`, ...models.flatMap((name) => ["--model", name])], this.dir));
    await this.restartAgent(region);
  }

  /** Starts a region's agent, after killing any that runs. */
  async restartAgent(region: string): Promise<void> {
    if (this.agents.has(region)) await kill(this.agents.get(region)!);
    this.agents.set(region, start(["agent", "--config", `${region}.yaml`], this.dir));
  }

  async killPod(region: string): Promise<void> {
    await kill(this.pods.get(region)!);
  }

  startDirector(): void {
    this.director = start(["director", "--config", "ns1.yaml"], this.dir);
  }

  async killDirector(): Promise<void> {
    await kill(this.director!);
  }

  /** Makes a region's pod fail a share of its requests, while it still passes its health checks. */
  async breakPod(region: string, share = 1): Promise<void> {
    const response = await fetch(`http://${this.gateway(region)}:8009/faults`, { method: "PUT", body: JSON.stringify({ error_permille: 1000 * share }) });
    if (!response.ok) throw new Error(await response.text());
  }

  /** Starts a stream that outlasts the tests, so that the region has a constant load. */
  async holdStream(region: string): Promise<void> {
    const response = await fetch(`http://${this.gateway(region)}:8080/v2/models/llama/generate_stream`, {
      method: "POST", signal: this.streams.signal, body: JSON.stringify({ text_input: "hi", parameters: { stream: true, max_tokens: 30_000 } }),
    });
    if (!response.ok) throw new Error(`${response.status}: ${await response.text()}`);
    response.body!.pipeTo(new WritableStream()).catch(() => {}); // it ends when the fleet stops
  }

  override async stop(): Promise<void> {
    this.streams.abort();
    await super.stop();
  }
}

/** Separate daemons with the keys alice and bob, and carol, which is disabled. */
export class KeyedDaemons extends Daemons {
  protected override agentSettings = (region: string): object =>
    ({ region, auth: { mode: "keys", keys_file: "keys.yaml", pepper_file: "pepper" }, usage: { file: `${region}.jsonl` } });

  protected override prepare = async (): Promise<void> => {
    await this.shell(`rhumb keys create alice --keys keys.yaml --user-from header:X-User --user-requests-per-minute 9000 > alice.token
      rhumb keys create bob --keys keys.yaml > bob.token
      rhumb keys create carol --keys keys.yaml > carol.token`);
    await appendFile(join(this.dir, "keys.yaml"), "    disabled: true\n"); // carol is the last entry
  };

  async tokenOf(key: string): Promise<string> {
    return (await readFile(join(this.dir, `${key}.token`), "utf8")).trim();
  }
}
