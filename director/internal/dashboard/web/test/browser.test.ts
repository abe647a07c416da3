// Tests the dashboard in Chromium, against real fleets. Set SCREENSHOTS to a folder to keep a picture of every view.
import assert from "node:assert/strict";
import { readFile } from "node:fs/promises";
import type { AddressInfo } from "node:net";
import { join } from "node:path";
import { after, afterEach, before, describe, it } from "node:test";
import { setTimeout as sleep } from "node:timers/promises";
import axe from "axe-core";
import { type Browser, type Page, chromium } from "playwright-core";
import type { Overview, Plan, UsageLimits, WhatIf } from "../src/schema";
import { Daemons, Demo, type Fleet, KeyedDaemons, Standalone, eventually, patience, prompt, regionNames } from "./fleets";
import { Load, meanOpen } from "./load";
import { magnify } from "./magnifier";

const desktop = { width: 1280, height: 800 };
const phone = { width: 390, height: 740 };
const london = "81.2.69.1";
const screenshots = process.env.SCREENSHOTS;

let browser: Browser;
let page: Page;
/** Console errors, exceptions, dialogs and requests to other hosts during the current test. */
let problems: string[] = [];

async function openPage(fleet: Fleet): Promise<void> {
  browser = await chromium.launch({
    executablePath: process.env.CHROMIUM,
    args: ["--disable-gpu", "--disable-quic", "--no-first-run", "--disable-background-networking", "--disable-component-update", "--disable-sync"],
  });
  page = await browser.newPage({ viewport: desktop, reducedMotion: "reduce" });
  page.setDefaultTimeout(patience);
  page.on("console", (message) => message.type() === "error" && problems.push(message.text()));
  page.on("pageerror", (error) => problems.push(String(error)));
  page.on("request", (request) => new URL(request.url()).hostname === new URL(fleet.url).hostname || problems.push(`request to ${request.url()}`));
  page.on("dialog", (dialog) => {
    problems.push(`dialog: ${dialog.message()}`);
    void dialog.dismiss();
  });
  await page.goto(fleet instanceof Standalone ? `${fleet.url}#/?token=${fleet.token}` : fleet.url);
}

/** Closes the browser before it stops the fleet. Otherwise the next test would be blamed for the broken event stream. */
async function closePage(fleet: Fleet): Promise<void> {
  await browser?.close();
  await fleet.stop();
}

function checkNoProblems(): void {
  const found = problems;
  problems = [];
  assert.deepEqual(found, []);
}

/** Chromium logs every failed request as a console error, even if the page handles it. */
function forgiveFailedRequests(): void {
  problems = problems.filter((problem) => !problem.startsWith("Failed to load resource"));
}

const card = (name: string) => page.getByRole("region", { name, exact: true });
const tab = (name: string) => page.getByRole("navigation").getByRole("link", { name });
const rowOf = (title: string, region: string) => card(title).getByRole("row").filter({ has: page.getByRole("link", { name: region, exact: true }) });

const keyRows = () => page.getByRole("group", { name: "Keys" }).getByRole("row");

async function exportCSV(): Promise<string> {
  const [download] = await Promise.all([page.waitForEvent("download"), page.getByRole("button", { name: "Export CSV" }).click()]);
  return readFile(await download.path(), "utf8");
}

/** Switches the theme and the window's size, and checks that the view fits. */
async function display(name: string, colorScheme: "light" | "dark", size: typeof desktop): Promise<void> {
  await page.emulateMedia({ colorScheme });
  await page.setViewportSize(size);
  await page.locator(`html[data-theme=${colorScheme}]`).waitFor();
  await eventually(async () => assert.ok(await page.evaluate(() => document.documentElement.scrollWidth <= innerWidth), `${name} is wider than the window`));
}

/** Saves the current view in both themes and at both widths, if SCREENSHOTS is set. */
async function photograph(name: string): Promise<void> {
  if (!screenshots) return;
  await page.mouse.move(0, 0);
  for (const size of [phone, desktop]) {
    for (const colorScheme of ["dark", "light"] as const) {
      await display(name, colorScheme, size);
      await page.screenshot({ path: join(screenshots, `${name}-${colorScheme}-${size.width}.png`), fullPage: true });
    }
  }
}

/** Checks the current view of three regions with axe-core in both themes, and at a phone's width. */
async function audit(name: string): Promise<void> {
  await photograph(`3-${name}`);
  await page.evaluate(axe.source);
  for (const [colorScheme, size] of [["light", phone], ["dark", desktop], ["light", desktop]] as const) {
    await display(name, colorScheme, size);
    const { violations } = await page.evaluate(() => (window as unknown as { axe: typeof axe }).axe.run({ resultTypes: ["violations"] }));
    const serious = violations.filter(({ impact }) => impact === "serious" || impact === "critical");
    assert.deepEqual(serious.map(({ id, nodes }) => `${name}, ${colorScheme}: ${id}: ${nodes[0]?.html} ${nodes[0]?.failureSummary}`), []);
  }
}

await describe("rhumb serve", () => {
  const gateway = new Standalone();
  before(async () => {
    await gateway.start();
    await openPage(gateway);
  });
  afterEach(checkNoProblems);
  after(() => closePage(gateway));

  void it("lists, filters and exports thousands of keys", async () => {
    await tab("Keys").click();
    await card("3,002 keys").waitFor();
    await keyRows().nth(1).filter({ hasText: /^alice.*Today.* of 1,000/ }).waitFor();
    await keyRows().filter({ hasText: /^batch Only llama · Priority low · Until .*No record.*5M/ }).waitFor();
    await keyRows().filter({ hasText: "team-1000 Expired" }).waitFor();
    await card("2 teams").getByRole("row", { name: /^research [1-9]\d* of 2,000/ }).waitFor();
    await card("2 teams").getByRole("row", { name: /^support.* 0 of 1,500\.25/ }).waitFor();
    await photograph("standalone-keys");
    const lines = (await exportCSV()).trim().split("\r\n");
    assert.equal(lines.length, 3003);
    assert.match(lines[1]!, /^"alice","active","\d{4}-\d\d-\d\d",.*,1000,/);
    assert.doesNotMatch(JSON.stringify(await gateway.get("keys")), /hash|abab|rhumb_/i);
    await page.getByLabel("Filter keys").fill("team-3999");
    await card("1 key").getByText("team-3999").waitFor();
  });

  void it("charts usage, and exports it with users' text as text", async () => {
    await tab("Usage").click();
    await page.getByRole("figure", { name: "Tokens per day" }).getByText(/^\d+$/).waitFor();
    await page.getByRole("figure", { name: "Requests per second" }).getByText("Errors").waitFor();
    await photograph("standalone-usage");
    const cells = {
      "=1+1": `"'=1+1"`, "+1": `"'+1"`, "-1": `"'-1"`, "@A1": `"'@A1"`, " =1": `"' =1"`, "＝1": `"'＝1"`, "sso:a;=1": `"sso:a;'=1"`,
      'a,"b"\nc': `"a,""b""\nc"`, "sso:zoë-b@example.com": `"sso:zoë-b@example.com"`,
    };
    const rows = Object.keys(cells).map((key) => ({ key, requests: 1, input_tokens: 2000, cached_tokens: 3, output_tokens: 4, estimated_tokens: 0 }));
    await page.route(/usage.*by=key$/, (route) => route.fulfill({ json: { since: "2026-01-02", until: "2026-01-02", rows } }));
    await page.getByRole("combobox", { name: "Grouping" }).selectOption("none");
    await page.getByText("=1+1").waitFor();
    const header = "\uFEFFkey,requests,input_tokens,cached_tokens,output_tokens,estimated_tokens,provider_tokens\r\n";
    assert.equal(await exportCSV(), header + Object.values(cells).map((cell) => `${cell},1,2000,3,4,0,0\r\n`).join(""));
    await page.unrouteAll({ behavior: "wait" });
  });

  void it("bills a calendar month by team", async () => {
    const rows = [{ team: "research", requests: 1, input_tokens: 2, cached_tokens: 0, output_tokens: 0, estimated_tokens: 0, cost: 0.00000004 }];
    await page.route(/usage.*by=team$/, (route) => route.fulfill({ json: { since: "2026-01-01", until: "2026-01-31", rows } }));
    await page.getByRole("combobox", { name: "Grouping" }).selectOption("team");
    const asked = page.waitForRequest(/since=(\d+-\d+)-01&until=\1-(28|29|30|31)&by=team$/);
    await page.getByRole("combobox", { name: "Period" }).selectOption({ index: 4 }); // the previous month
    await asked;
    await page.getByRole("row", { name: /^research .*< 0\.01/ }).waitFor();
    await photograph("standalone-usage-month");
    assert.match(await exportCSV(), /team,.*,cost\r\n"research",1,2,0,0,0,0,"0\.00000004"\r\n$/);
    await page.unrouteAll({ behavior: "wait" });
  });

  void it("usage divides at the end of a day and of a month", async () => {
    for (const [side, time] of gateway.turnOfMonth.entries()) {
      await page.goto(`${gateway.url}#/usage?month=${time.slice(0, 7)}&by=day`);
      await page.getByRole("row", { name: new RegExp(`^carol ${time.slice(0, 10)} ${2 + side} `) }).waitFor();
      assert.equal(await page.getByRole("row", { name: /^carol/ }).count(), 1);
    }
  });

  void it("usage notes a correction of prices, and keeps a key on one line beside a long user name", async () => {
    const rows = [{ key: "support-portal", user: "u".repeat(250), requests: 1, input_tokens: 2, cached_tokens: 0, output_tokens: 0 }];
    await page.route(/usage.*by=key%2Cuser$/, (route) => route.fulfill({ json: { rows, corrections: ["prices were corrected"] } }));
    await page.goto(`${gateway.url}#/usage?by=user`);
    await page.getByText("Prices were corrected.").waitFor();
    await photograph("3-usage-corrected");
    for (const size of [phone, desktop]) {
      await display("usage", "light", size);
      const lines = await page.getByRole("link", { name: "support-portal" }).evaluate((link) => link.getClientRects().length);
      assert.equal(lines, 1, `a long user name squeezes the key's column at ${size.width} px`);
    }
    await page.unrouteAll({ behavior: "wait" });
  });

  void it("shows errors and their key on a phone", async () => {
    assert.equal((await gateway.sendAsAlice("unknown")).ok, false);
    await display("requests", "light", phone);
    await tab("Requests").click();
    await card("Latency").getByRole("columnheader", { name: "Errors" }).waitFor();
    await card("Errors by cause").getByRole("link", { name: "alice" }).first().waitFor();
    await photograph("standalone-requests");
    await display("requests", "light", desktop);
  });

  void it("filters requests by key", async () => {
    for (const [key, expected] of [["nobody", "No recent request matches."], ["alice", "Served"]] as const) {
      await page.getByLabel("Key ID").fill(key);
      await page.getByLabel("Key ID").press("Enter");
      await card(`Requests of ${key}`).getByText(expected).first().waitFor();
    }
  });

  void it("shows no percentage of a size that is a guess", async () => {
    const overview = await gateway.get<Overview>("overview");
    Object.assign(overview.regions[0]!.models.find(({ name }) => name === "llama")!, { in_flight: 8, slots: 16, proven_slots: 8 });
    const body = `event: overview\ndata: ${JSON.stringify(overview)}\n\n`;
    await page.route("**/api/v1/stream", (route) => route.fulfill({ contentType: "text/event-stream", body }));
    await tab("Overview").click();
    await page.reload();
    await card("Models").getByText("8 running, size not yet known").waitFor();
    await card("Pods").getByText("0 running, size not yet known").waitFor();
    assert.doesNotMatch(await page.locator("main").innerText(), /50%|of 16/);
    await photograph("standalone-unproven");
    await page.unrouteAll({ behavior: "wait" });
    await page.getByRole("status").getByText("Live").waitFor();
  });

  void it("shows pods, usage and the loss of a pod, and nothing about regions", async () => {
    await tab("Overview").click();
    await card("Models").getByRole("row", { name: /^llama Alias: chat/ }).waitFor();
    await page.getByRole("heading", { name: "Serving 1 model" }).waitFor();
    assert.deepEqual(await page.getByRole("navigation").getByRole("link").allInnerTexts(), ["Overview", "Requests", "Events", "Usage", "Keys"]);
    await card("Pods").getByText("No model", { exact: true }).waitFor();
    await card("Versions").getByRole("cell", { name: "local" }).waitFor();
    await audit("standalone");
    await tab("Keys").click();
    await page.getByRole("row", { name: /^alice.* [1-9]\d* of 1,000/ }).getByRole("link").click();
    await card("Requests of alice").getByRole("row").filter({ hasText: "Served" }).getByRole("link").click();
    await card("At the gateway").getByRole("row", { name: /^Waiting for output.*\.1\.11:8000/ }).waitFor();
    await photograph("standalone-request");
    await gateway.killPod();
    await tab("Overview").click();
    await page.getByRole("heading", { name: "No pod can serve llama" }).waitFor();
    await card("Needs attention").getByText(/Pod .*\.1\.11:8000 is dead: \w+/).waitFor();
    await card("Needs attention").getByText("1 problem", { exact: true }).waitFor();
    await tab("Overview").getByRole("img", { name: "1 problem" }).waitFor();
    await photograph("standalone-down");
    await page.getByRole("link", { name: "Runbook for: No pod" }).click();
    await page.getByRole("heading", { name: "RhumbNoPods" }).waitFor();
    await page.getByRole("group", { name: "Remedies" }).waitFor();
    await photograph("runbook");
  });
});

await describe("rhumb demo", () => {
  const demo = new Demo();
  before(async () => {
    assert.equal(await demo.start(), `Dashboard: ${demo.url}`);
    await openPage(demo);
  });
  afterEach(checkNoProblems);
  after(() => closePage(demo));

  void it("Why agrees with dig, and works by keyboard", async () => {
    await tab("Why").press("Enter");
    for (const [client, model, region] of [[london, "llama", "eu-west"], ["133.242.0.1", "", "ap-northeast"], ["133.242.0.1", "mistral", "us-east"]] as const) {
      await page.getByLabel("Client address").fill(client);
      await page.getByRole("combobox", { name: "Model" }).selectOption(model);
      await eventually(async () => {
        await page.getByLabel("Client address").press("Enter");
        assert.equal(await page.locator(".verdict").innerText(), `${client.replace(/\d+$/, "0/24")} is sent to ${region}`);
        assert.equal(await demo.dig(model, client), region);
      });
    }
    await audit("why");
  });

  void it("Why explains a bad address", async () => {
    await page.getByLabel("Client address").fill("london");
    await page.getByRole("button", { name: "Explain" }).click();
    await page.getByRole("alert").getByText("want an IP address").waitFor();
    await tab("Overview").click();
    forgiveFailedRequests();
  });

  void it("a request that spilled over is found by its ID, without its prompt", async () => {
    const id = await eventually(async () => {
      const response = await demo.generate("ap-northeast", "mistral");
      assert.equal(response.status, 200);
      return response.id;
    });
    await tab("Requests").click();
    await card("Latency").getByRole("row", { name: /^mistral ap-northeast \d+ .*% \d[\d.]* m?s/ }).waitFor();
    await page.getByLabel("Request ID").fill(id);
    await page.keyboard.press("Enter");
    await card("Accepted in ap-northeast").getByRole("row", { name: /^Relaying the output Region / }).waitFor();
    await page.getByRole("region", { name: /^Spilled over from ap-northeast/ }).getByRole("row", { name: /^Relaying the output Pod [a-z-]+-\d/ }).waitFor();
    await card("Accepted in ap-northeast").getByText("Because no local pod could serve the request").waitFor();
    assert.ok(!(await page.content()).includes(prompt));
    await audit("request");
    const lookups = Promise.all([page.waitForRequest(/id=unknown&files=true$/), page.waitForRequest(/id=unknown$/)]); // only the first searches files
    await page.getByLabel("Request ID").fill("unknown");
    await page.keyboard.press("Enter");
    await page.getByText("There is no record of this request").waitFor();
    await lookups;
  });

  void it("a dead pod is listed first, with the reason", async () => {
    await demo.shell(`rhumb demo crash us-east 2 --net ${demo.net}`);
    await page.goto(`${demo.url}#/region?id=us-east`);
    await card("Pods").getByRole("row").nth(1).filter({ hasText: /us-east-2.*Dead.*Connection refused/ }).waitFor();
    await card("Pods").getByRole("row", { name: /mistral.* slots \d+% / }).first().waitFor(); // its KV cache use
    await card("Models").getByRole("row", { name: /^llama.* 2 of 3 / }).waitFor();
    await card("Needs attention").getByRole("listitem").filter({ hasText: /us-east has 1 of 3 pods down for llama and mistral.*Pod us-east-2 is dead: connection refused/ }).waitFor();
    await photograph("3-region-dead-pod");
    await demo.shell(`rhumb demo heal us-east --net ${demo.net}`);
    await card("Pods").getByText("Dead").first().waitFor({ state: "detached" });
    await tab("Overview").click();
  });

  void it("a killed region is shown with where its clients went", async () => {
    await page.getByRole("button", { name: "Kill eu-west" }).click();
    await page.getByRole("heading", { level: 1, name: "eu-west is lost" }).waitFor();
    await card("Needs attention").getByText(/Its clients are sent to us-east.*The fleet can carry the load/s).waitFor();
    await rowOf("llama", "eu-west").filter({ hasText: /Lost.*No status for/ }).waitFor();
    await page.locator(".marker.critical").waitFor();
    await page.locator(".flow.rerouted").first().waitFor({ state: "attached" });
    await card("Last hour").getByRole("figure", { name: "Requests per second" }).getByText(/^[1-9]/).first().waitFor();
    await audit("overview");
  });

  void it("the other views show the loss and the background traffic", async () => {
    await tab("Regions").click();
    await page.getByRole("row").nth(1).filter({ hasText: /eu-west.*Lost/ }).waitFor();
    await audit("regions");
    await page.getByRole("link", { name: "us-east" }).click();
    await page.getByRole("figure", { name: "Time to first token" }).getByText(/\d m?s$/).nth(1).waitFor(); // with and without the queue
    await audit("region");
    await page.goto(`${demo.url}#/region?id=eu-west`);
    await card("Needs attention").getByText("eu-west is lost").waitFor();
    await card("Pods").getByText(/eu-west.* is not included/).waitFor();
    await photograph("3-region-lost");
    await tab("Events").click();
    await page.getByText(/eu-west changed from \w+ to lost/).first().waitFor();
    await audit("events");
    await page.goto(`${demo.url}#/requests?show=latest`);
    await page.getByText(/eu-west.* is not included/).waitFor();
    await card("Recent requests").getByRole("cell", { name: "chat-app" }).first().waitFor();
    await photograph("3-requests-demo");
    await tab("Usage").click();
    await page.getByRole("row", { name: /chat-app llama [1-9]/ }).waitFor();
    await page.getByRole("figure", { name: "Requests per day" }).waitFor();
    await audit("usage");
    await tab("Keys").click();
    await keyRows().filter({ hasText: /^chat-app.*Today.* of 600/ }).waitFor();
    await audit("keys");
  });

  void it("the views fit a phone with 100 regions", async () => {
    const proxy = await magnify(demo.url);
    const { address, port } = proxy.address() as AddressInfo;
    for (const [name, route, content] of [
      ["regions", "regions", page.getByRole("group", { name: "Regions" })],
      ["region", "region?id=us-east", page.getByRole("group", { name: "Pods", exact: true })],
      ["why", `why?client=${london}&model=llama`, card("Decision")],
      ["whatif", "whatif?region=us-east", card("Without us-east")],
      ["usage", "usage?days=30", page.getByRole("group", { name: "Usage" })],
      ["overview", "", card("Needs attention")],
    ] as const) {
      await page.goto(`http://${address}:${port}/#/${route}`);
      await content.waitFor();
      await display(name, "light", phone);
      await photograph(`100-${name}`);
    }
    await page.getByRole("combobox", { name: "Map area" }).selectOption("Europe");
    await photograph("100-overview-europe");
    await display("overview", "light", desktop);
    await page.goto(demo.url);
    proxy.close();
  });

  void it("the buttons heal and drain a region, and work together with rhumb drain and undrain", async () => {
    await tab("Overview").click();
    await page.getByRole("button", { name: "Heal eu-west" }).click();
    await rowOf("llama", "eu-west").getByText("Ready").waitFor();
    await page.getByRole("button", { name: "Drain ap-northeast" }).click();
    await rowOf("llama", "ap-northeast").getByText("Draining").waitFor();
    await demo.shell("rhumb undrain ap-northeast");
    await rowOf("llama", "ap-northeast").getByText("Ready").waitFor();
    await demo.shell("rhumb drain ap-northeast --reason test --force");
    await rowOf("llama", "ap-northeast").getByText("Draining").waitFor();
    await page.getByRole("button", { name: "Heal ap-northeast" }).click();
    await rowOf("llama", "ap-northeast").getByText("Ready").waitFor();
  });
});

await describe("separate daemons", () => {
  const fleet = new Daemons();
  const reason = `<script>alert('x')</script> $(false) "it's" <b>bold</b>`;
  const command = () => page.getByRole("region", { name: "Move traffic away" }).locator(".command code").innerText();
  before(async () => {
    await fleet.start();
    for (const region of ["eu-west", "eu-west", "eu-west", "eu-west", "us-east"]) await fleet.holdStream(region);
    await openPage(fleet);
  });
  afterEach(checkNoProblems);
  after(() => closePage(fleet));

  void it("the page asks for a token and accepts the read-only one", async () => {
    await page.getByLabel("Token").fill("wrong");
    await page.keyboard.press("Enter");
    await page.getByText("did not accept the token").waitFor();
    await audit("sign-in");
    await page.getByLabel("Token").fill(fleet.token);
    await page.keyboard.press("Enter");
    await rowOf("llama", "eu-west").waitFor();
    assert.equal(await page.getByRole("button", { name: "Kill" }).count(), 0);
    forgiveFailedRequests();
  });

  void it("the overview folds an alias, agrees with its tables, and invents no traffic", async () => {
    await card("llama").getByText("Alias: chat").waitFor();
    assert.equal(await card("chat").count(), 0);
    await rowOf("llama", "eu-west").getByText("4 of 8 slots").waitFor();
    await page.locator(".stats").getByText("50% full").waitFor();
    await card("Regions").waitFor();
    await page.locator(".flow").first().waitFor({ state: "detached" });
    await photograph("3-overview-idle");
  });

  void it("keys need a token, and empty views say so", async () => {
    assert.equal((await fetch(`${fleet.url}api/v1/keys`)).status, 401);
    await tab("Keys").click();
    await card("0 keys").waitFor();
    await photograph("3-keys-empty");
    await tab("Usage").click();
    await page.getByRole("figure", { name: "Tokens per day" }).getByText("Nothing has been recorded").waitFor();
    await photograph("3-usage-empty");
  });

  void it("a failed pre-flight check predicts that the drain is rejected", async () => {
    await tab("What if").click();
    await page.getByRole("row", { name: "mistral" }).filter({ hasText: /Depends on us-east.*Add 1 pod in another region/ }).waitFor();
    await page.getByRole("combobox", { name: "Region" }).selectOption("us-east");
    await page.getByText("Pre-flight check failed").waitFor();
    await page.getByLabel("Operator").fill("operator");
    await eventually(async () => assert.match(await command(), /--as operator/));
    await page.getByRole("listitem").getByText("no region would be left for mistral").waitFor();
    await photograph("3-whatif-rejected");
    await assert.rejects(fleet.shell(await command()), /no region would be left for mistral/);
  });

  void it("advised commands have their own lines, and this director's address", async () => {
    const whatIf = await fleet.get<WhatIf>("whatif?region=ap-northeast");
    Object.assign(whatIf.models.find(({ model }) => model === "llama")!.loss, {
      survives: false, unproven: "A load test at a quiet time shows what the pods can carry.",
      commands: ["rhumb drill load llama --prompt-tokens 2000", "rhumb drill export --since 7d > fleet.yaml", "rhumb drill run fleet.yaml --size"],
    });
    await page.route(/whatif\?region=ap-northeast/, (route) => route.fulfill({ json: whatIf }));
    await page.getByRole("combobox", { name: "Region" }).selectOption("ap-northeast");
    await card("Without ap-northeast").getByText("It is unproven that").waitFor();
    const admin = `--admin ${new URL(fleet.url).host}`;
    assert.deepEqual(await card("Without ap-northeast").locator(".command code").allInnerTexts(),
      [`rhumb drill load llama --prompt-tokens 2000 ${admin}`, `rhumb drill export --since 7d ${admin} > fleet.yaml`, "rhumb drill run fleet.yaml --size"]);
    await photograph("3-whatif-unproven");
    await page.unrouteAll({ behavior: "wait" });
  });

  void it("What if agrees with what the pasted drain then does", async () => {
    await page.getByRole("combobox", { name: "Region" }).selectOption("eu-west");
    const verdict = card("Without eu-west").getByText(/survives the loss of eu-west\. This verdict is for the (requests that run now|present|recorded peak).*The clients of eu-west would go to us-east.*would use 5 of 16 slots/);
    const predicted = await eventually(async () => {
      await verdict.waitFor();
      const rows = await card("Without eu-west").locator("tbody tr:visible").allInnerTexts();
      const loads = new Map(rows.map((row) => [row.split(/\s/)[0], Number(/([\d.]+) of \d+/.exec(row)?.[1] ?? 0)]));
      assert.ok(await verdict.isVisible());
      return loads;
    });
    await page.getByText("Pre-flight check passed").waitFor();
    await page.getByLabel("Reason").fill(reason);
    await audit("whatif");

    await fleet.shell(await command());
    await eventually(async () => {
      const { regions } = (await fleet.get<Plan>("plan")).services.find(({ model }) => model === "llama")!;
      assert.equal(regions.find(({ region }) => region === "eu-west")?.planned, 0);
      // The estimate of where clients are changes a little as the requests that started the streams age.
      for (const { region, planned } of regions) assert.ok(Math.abs(planned - predicted.get(region)!) < 0.75, `${region}: ${planned}, predicted ${predicted.get(region)}`);
    });
    await eventually(async () => assert.equal(await fleet.dig("llama", london), "us-east"));
  });

  void it("markup in a reason or a model's name stays text", async () => {
    const expectText = async (view: string, text: string) => {
      await tab(view).click();
      await page.getByRole("main").getByText(text).filter({ visible: true }).first().waitFor();
      assert.equal(await page.locator("main :is(img, script, b)").count(), 0);
    };
    await expectText("Overview", reason);
    await expectText("Events", reason);

    // Agents refuse such a name, but the gossip protocol allows it. So rename a model on its way to the page.
    const name = "<img src=x onerror=alert(1)>";
    const overview = JSON.stringify(await fleet.get<Overview>("overview")).replaceAll("mistral", name);
    await page.route("**/api/v1/stream", (route) => route.fulfill({ contentType: "text/event-stream", body: `event: overview\ndata: ${overview}\n\n` }));
    await page.reload();
    for (const view of ["Overview", "Regions"]) await expectText(view, name);
    await page.unrouteAll({ behavior: "wait" });
    await page.getByRole("status").getByText("Live").waitFor();
  });

  void it("shows how full the caches are, or that their size is unknown", async () => {
    const overview = await fleet.get<Overview>("overview");
    for (const model of overview.regions.flatMap((region) => region.models)) {
      model.caches = model.name === "mistral" ? { size_known: true, fill: 1.3, held_back: 7 } : { size_known: false, held_back: 0 };
    }
    const body = `event: overview\ndata: ${JSON.stringify(overview)}\n\n`;
    await page.route("**/api/v1/stream", (route) => route.fulfill({ contentType: "text/event-stream", body }));
    await page.reload();
    await tab("Overview").click();
    await page.getByRole("row", { name: /130% 7/ }).first().waitFor();
    await page.getByRole("cell", { name: "Unknown" }).first().waitFor();
    await page.unrouteAll({ behavior: "wait" });
    await page.getByRole("status").getByText("Live").waitFor();
  });

  void it("the pasted undrain and a rejected reload become events", async () => {
    await tab("Events").click();
    await fleet.shell(await card("Overrides in effect").locator("code").innerText());
    await page.getByText("Override ended: drain eu-west").waitFor();
    await fleet.shell("cp ns1.yaml ns1.good; echo 'typo: 1' > ns1.yaml");
    await page.getByText("Configuration reload rejected").waitFor();
    await fleet.shell("cp ns1.good ns1.yaml");
  });

  void it("a retired model leaves the tables and is no problem", async () => {
    await tab("Overview").click();
    await card("mistral").waitFor();
    await fleet.shell(`rhumb retire model mistral --admin ${new URL(fleet.url).host} --as operator --reason replaced --force`);
    await card("Retired models").getByRole("row", { name: /^mistral .* by operator replaced/ }).waitFor();
    await card("mistral").waitFor({ state: "detached" });
    await page.getByRole("heading", { level: 1, name: "OK All regions are serving" }).waitFor();
    await audit("retired");
  });

  void it("a failing region is the headline, and leads to its errors and to one retried request", async () => {
    await fleet.breakPod("ap-northeast");
    await tab("Overview").click();
    const finding = card("Needs attention").getByRole("listitem").first().filter({ hasText: /ap-northeast.*fail/s });
    // The finding lasts only while requests fail, so no check may wait without sending more.
    await eventually(async () => {
      await fleet.generate("ap-northeast", "llama");
      assert.match((await finding.allInnerTexts()).join(), /Since .*\d \(\d+ (s|min)\)/);
      assert.ok(await finding.locator("a[href*='#/runbook?id=rhumb']").isVisible());
      assert.ok(await page.getByRole("heading", { level: 1, name: /ap-northeast/ }).isVisible());
      assert.ok(await rowOf("llama", "ap-northeast").getByText("Failing").isVisible());
      assert.match(await page.locator(".stats").innerText(), /Regions serving\s+2 of 3/);
    });
    await photograph("3-failing");
    await tab("Requests").click();
    const cause = card("Errors by cause").getByRole("row").filter({ hasText: /Retried.*ap-northeast/ }).first();
    await cause.waitFor();
    await audit("requests");
    await cause.getByRole("link").last().click();
    await card("Accepted in ap-northeast").getByRole("row", { name: /^Waiting for output Pod pod failed/ }).first().waitFor();
    await photograph("3-request-retried");
  });

  void it("the page marks its data as stale, and reconnects after a director restart", async () => {
    await tab("Events").click();
    await page.getByText("Configuration reload rejected").first().waitFor();
    await fleet.killDirector();
    await page.getByText("This data is stale").waitFor();
    await page.getByRole("status").getByText("Stale").waitFor();
    await audit("stale");
    fleet.startDirector();
    await page.getByRole("status").getByText("Live").waitFor();
    await page.getByText("Configuration reload rejected").waitFor({ state: "detached" }); // the new process has its own events
    await tab("Overview").click();
    await rowOf("llama", "eu-west").getByText("Ready").waitFor();
    forgiveFailedRequests();
  });
});

await describe("a known load with spillover, retries and two keys", () => {
  const fleet = new KeyedDaemons();
  const load = new Load(fleet);
  const forwarded = new Load(fleet, "mistral", 4, { "Rhumb-Max-Wait": "0.2" });
  before(async () => {
    await fleet.start();
    await fleet.breakPod("eu-west", 0.1);
    load.add("alice", "eu-west", 4, "ana");
    load.add("bob", "ap-northeast", 1);
    await openPage(fleet);
    await page.getByLabel("Token").fill(fleet.token);
    await page.keyboard.press("Enter");
    await rowOf("llama", "eu-west").waitFor();
    forgiveFailedRequests();
  });
  afterEach(checkNoProblems);
  after(async () => {
    await Promise.all([load.stop(), forwarded.stop()]);
    await closePage(fleet);
  });

  /** Returns the overview's figures by name. */
  async function readFigures(): Promise<Record<string, number>> {
    const numberIn = (text: string, pattern: RegExp) => Number(pattern.exec(text)?.[1]);
    const stats = await page.locator(".stats").innerText();
    const summary = await card("llama").locator(".card-head").innerText();
    const figures: Record<string, number> = {
      "rate": numberIn(stats, /Requests\/s\s+([\d.]+)/),
      "error share": numberIn(stats, /Errors\s+<?(\d+)%/),
      "model's rate": numberIn(summary, /([\d.]+) requests\/s/),
      "open": numberIn(summary, /(\d+) of \d+ slots/),
    };
    const headings = await card("llama").getByRole("columnheader").allInnerTexts();
    for (const region of regionNames) {
      const cells = await rowOf("llama", region).getByRole("cell").allInnerTexts();
      const cell = (heading: string) => cells[headings.indexOf(heading)] ?? "";
      figures[`${region} running`] = numberIn(cell("Load"), /([\d.]+) of 8/) - Number(cell("Queue"));
      figures[`${region} share`] = numberIn(cell("Share"), /(\d+)%/);
      figures[`${region} errors`] = Number(cell("Errors/s"));
    }
    return figures;
  }

  function countFigures(from: number, to: number): Record<string, number> {
    const calls = load.calls.filter(({ sent }) => sent >= from && sent < to);
    const perSecond = (count: number) => (1000 * count) / (to - from);
    const figures: Record<string, number> = {
      "rate": perSecond(calls.length),
      "error share": (100 * calls.filter(({ isFailed }) => isFailed).length) / calls.length,
      "model's rate": perSecond(calls.length),
      "open": meanOpen(load.calls, "sent", from, to),
    };
    for (const region of regionNames) {
      const own = calls.filter(({ sentTo }) => sentTo === region);
      figures[`${region} running`] = meanOpen(load.calls.filter(({ servedIn }) => servedIn === region), "started", from, to);
      figures[`${region} share`] = (100 * own.length) / calls.length;
      figures[`${region} errors`] = perSecond(own.filter(({ isFailed }) => isFailed).length);
    }
    return figures;
  }

  void it("every rate, count and share on the overview is within a tenth of the clients' own", async (test) => {
    const rounding = (name: string) => (name.endsWith("errors") ? 0.05 : 0.5);
    await eventually(() => Promise.resolve(assert.ok(load.calls.length >= 40, "the load is not steady yet")));
    await eventually(async () => {
      const from = Date.now();
      const readings: Record<string, number>[] = [];
      for (; Date.now() < from + 10_000; await sleep(250)) readings.push(await readFigures());
      const counted = Object.entries(countFigures(from, Date.now()));
      const rows = counted.map(([name, want]) => ({ name, want, shown: readings.reduce((total, reading) => total + reading[name]!, 0) / readings.length }));
      const spilled = load.calls.filter(({ sent, sentTo, servedIn }) => sent >= from && servedIn && servedIn !== sentTo);
      assert.ok(spilled.length >= 10, "too few requests have spilled over for double counting to show");
      assert.deepEqual(rows.filter(({ name, want, shown }) => !(Math.abs(shown - want) <= Math.max(want / 10, rounding(name)))), []);
      test.diagnostic(rows.map(({ name, want, shown }) => `${name}: ${shown.toFixed(1)} for ${want.toFixed(1)}`).join("; "));
    });
    await photograph("3-overview-spillover");
    await tab("Requests").click();
    await card("Errors by cause").getByRole("row").filter({ hasText: /Retried.*eu-west/ }).first().waitFor();
  });

  void it("a key's user leads from the usage to that user's requests", async () => {
    await page.goto(`${fleet.url}#/usage?by=user`);
    await page.getByRole("row", { name: /^bob No user/ }).waitFor();
    await page.getByRole("row", { name: /^alice ana [1-9]/ }).getByRole("link", { name: "ana" }).click();
    const rows = card("Requests of alice, user ana").getByRole("row");
    await rows.filter({ hasText: "ana" }).first().getByRole("link").first().click();
    await page.getByRole("definition").filter({ hasText: /^ana$/ }).first().waitFor();
  });

  const assertNear = (shown: number, want: number) => assert.ok(Math.abs(shown - want) <= want / 10, `the page shows ${shown} for ${want}`);

  void it("requests count in a region that lacks their model, also during that model's outage", async () => {
    await load.stop();
    forwarded.add("bob", "ap-northeast", 10);
    await tab("Overview").click();
    /** Compares the figures with the clients' last five seconds, in which all requests must have failed, or none. */
    const expectFigures = (isFailed: boolean) => eventually(async () => {
      const calls = forwarded.calls.filter(({ ended = 0 }) => ended > Date.now() - 5000);
      assert.ok(calls.length > 0 && calls.every((call) => call.isFailed === isFailed), "the results are not steady yet");
      assertNear(Number(/([\d.]+) requests\/s/.exec(await card("mistral").locator(".card-head").innerText())?.[1]), calls.length / 5);
      assert.match(await rowOf("mistral", "ap-northeast").innerText(), /Forwards.*100%/s);
      const figures = await readFigures();
      assertNear(figures.rate!, calls.length / 5);
      assertNear(figures["error share"]!, isFailed ? 100 : 0);
    });
    await expectFigures(false);
    await fleet.killPod("us-east");
    await expectFigures(true);
    await photograph("3-overview-outage");
    await forwarded.stop();
  });

  void it("a disabled key is marked, and a restart neither loses usage nor passes for a day without refusals", async () => {
    const { refused_since: before = "" } = await fleet.get<UsageLimits>("limits");
    await fleet.restartAgent("eu-west");
    const since = await eventually(async () => {
      const { refused_since: since = "", warnings } = await fleet.get<UsageLimits>("limits");
      assert.ok(since !== before && !warnings, "the agent is not back yet");
      return since;
    });
    await tab("Keys").click();
    await keyRows().filter({ hasText: /^carol Disabled/ }).waitFor();
    await keyRows().filter({ hasText: /^alice.*Requests per minute for each user: 9,000/ }).waitFor();
    // The time is absent if midnight has passed since the restart.
    await eventually(async () => assert.ok(since.slice(0, 10) !== new Date().toISOString().slice(0, 10) ||
      (await keyRows().first().innerText()).includes(`since ${new Date(since).toLocaleTimeString("en-GB")}`)));
    assert.match(await exportCSV(), /,user_from,user_requests_per_minute,.*"alice",[^\n]*"header:X-User",9000,/s);
    await photograph("3-keys-disabled");
    await page.goto(`${fleet.url}#/usage?days=7&by=none`);
    const served = load.calls.filter(({ sentTo, isFailed }) => sentTo === "eu-west" && !isFailed).length;
    await eventually(async () => assertNear(Number(await page.getByRole("row", { name: /^alice/ }).getByRole("cell").nth(1).innerText()), served));
  });
});
