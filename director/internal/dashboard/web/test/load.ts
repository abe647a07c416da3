// Sends a steady load, and counts it as its clients see it.
import { setTimeout as sleep } from "node:timers/promises";
import type { KeyedDaemons } from "./fleets";

/** One request. It ran on a pod of servedIn from started until ended, which is unknown while it is open. */
export interface Call {
  sentTo: string;
  servedIn?: string;
  sent: number;
  started?: number;
  ended?: number;
  isFailed?: boolean;
}

export class Load {
  readonly calls: Call[] = [];
  private readonly senders: Promise<void>[] = [];
  private isStopped = false;

  /** By default, responses last some seconds, so that statuses, which come once a second, see a steady count. */
  constructor(private readonly fleet: KeyedDaemons, private readonly model = "llama", private readonly tokens = 90, private readonly headers = {}) {}

  /** Sends requests of a key to one region at a fixed rate. */
  add(key: string, region: string, perSecond: number, user = ""): void {
    this.senders.push(this.send(key, region, perSecond, user));
  }

  private async send(key: string, region: string, perSecond: number, user: string): Promise<void> {
    const headers = { ...this.headers, "Authorization": `Bearer ${await this.fleet.tokenOf(key)}`, "X-User": user };
    const open: Promise<void>[] = [];
    for (let due = Date.now(); !this.isStopped; due += 1000 / perSecond) {
      await sleep(Math.max(0, due - Date.now()));
      open.push(this.call(region, headers));
    }
    await Promise.all(open);
  }

  private async call(sentTo: string, headers: Record<string, string>): Promise<void> {
    const call: Call = { sentTo, sent: Date.now() };
    this.calls.push(call);
    const response = await fetch(`http://${this.fleet.gateway(sentTo)}:8080/v2/models/${this.model}/generate_stream`, {
      method: "POST", headers, body: JSON.stringify({ text_input: "hi", parameters: { stream: true, max_tokens: this.tokens } }),
    });
    call.started = Date.now();
    call.servedIn = response.headers.get("Rhumb-Region") ?? undefined;
    // A stream breaks off when its pod dies and no other can continue it.
    call.isFailed = await response.text().then((text) => text.includes('"error"') || !response.ok, () => true);
    call.ended = Date.now();
  }

  async stop(): Promise<void> {
    this.isStopped = true;
    await Promise.all(this.senders);
  }
}

/** Returns how many of the calls were open on average between two times, counting each from the given one of its moments. */
export function meanOpen(calls: Call[], since: "sent" | "started", from: number, to: number): number {
  const overlap = (call: Call) => Math.max(0, Math.min(call.ended ?? to, to) - Math.max(call[since] ?? to, from));
  return calls.reduce((total, call) => total + overlap(call), 0) / (to - from);
}
