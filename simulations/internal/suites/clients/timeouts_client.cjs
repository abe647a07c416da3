// openai for Node with the settings of docs/clients.md, or its defaults: timeouts_client.cjs tuned|default KEY.
// suites/failover/clients.py describes the protocol.
/* global console */
const { argv, stdin } = require("node:process");
const { createInterface } = require("node:readline");
const { OpenAI } = require("openai");
const { Agent, fetch } = require("undici");

const [mode, apiKey] = argv.slice(2);

const dispatcher = new Agent({
  connect: { timeout: 2000, keepAliveInitialDelay: 2000 },
  pipelining: 0, // no connection reuse
});
const settings = { fetch, fetchOptions: { dispatcher }, maxRetries: 5 };

const report = (id, event, error = "") => console.log(JSON.stringify({ id, event, error }));

async function serve({ id, url, model, tokens, stream }) {
  const client = new OpenAI({ baseURL: `${url}/v1`, apiKey, ...(mode === "tuned" ? settings : {}) });
  try {
    const messages = [{ role: "user", content: "Hello" }];
    const response = await client.chat.completions.create({ model, messages, max_tokens: tokens, stream });
    const parts = [];
    for await (const part of stream ? response : [response]) {
      if (parts.push(part) === 1) report(id, "began");
    }
    report(id, "ended");
  } catch (error) {
    report(id, "ended", `${error.constructor.name}: ${error.message}`);
  }
}

createInterface({ input: stdin }).on("line", (line) => serve(JSON.parse(line)));
