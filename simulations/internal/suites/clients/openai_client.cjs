// Cases for openai for Node against llama-server or vLLM. common.py describes the protocol.
/* global console, fetch */
const assert = require("node:assert/strict");
const { readFileSync } = require("node:fs");
const { setTimeout: sleep } = require("node:timers/promises");
const { OpenAI, toFile } = require("openai");

const SIZES = { "1 kB": 1e3, "70 kB": 7e4, "1 MB": 1e6, "10 MB": 1e7 };
const NON_LATIN = "Да 東京 لا 🧭";

const target = JSON.parse(readFileSync(0, "utf8"));
const { model } = target;
const vllm = target.engine === "vllm";
const client = new OpenAI({
  baseURL: `${target.url}/v1`,
  apiKey: target.key,
  defaultHeaders: target.headers,
  maxRetries: 0,
  timeout: 60_000,
});

const user = (content, name) => ({ role: "user", content, name });
const request = (options) => ({ messages: [user("Hello")], max_tokens: 3, model, ...options });
const chat = (options) => client.chat.completions.create(request(options));
const stream = (options) => collect(chat({ ...options, stream: true }));
const respond = (options) => client.responses.create({ input: "Hello", max_output_tokens: 3, model, ...options });

async function collect(pending) {
  const events = [];
  for await (const event of await pending) events.push(event);
  return events;
}

async function callTool() {
  const call = { id: "1", type: "function", function: { name: "weather", arguments: '{"city":"Paris"}' } };
  const parameters = { type: "object", properties: { city: { enum: ["東京"] } }, required: ["city"] };
  const options = request({
    messages: [
      user("Paris"),
      { role: "assistant", tool_calls: [call] },
      { role: "tool", tool_call_id: "1", content: "ok" },
      user("Paris"),
    ],
    tools: [{ type: "function", function: { name: "weather", parameters } }],
    tool_choice: "required",
    max_tokens: 40,
  });
  const completion = await client.chat.completions.stream(options).finalChatCompletion();
  assert.equal(completion.choices[0].finish_reason, "tool_calls");
  return completion;
}

async function countGenerating() {
  if (vllm) {
    const pages = await Promise.all(target.pods.map(async (pod) => (await fetch(`${pod}/metrics`)).text()));
    return pages.reduce((sum, page) => sum + Number(page.match(/^vllm:num_requests_running\S* (\S+)/m)[1]), 0);
  }
  const pods = await Promise.all(target.pods.map(async (pod) => (await fetch(`${pod}/slots`)).json()));
  return pods.flat().filter((slot) => slot.is_processing).length;
}

async function cancelStream() {
  for await (const chunk of await chat({ stream: true, ignore_eos: true, max_tokens: 4000 })) {
    if (chunk.choices[0].delta.content) {
      assert.equal(await countGenerating(), 1);
      break;
    }
  }
  for (let i = 0; i < 30; i++) {
    await sleep(300);
    if ((await countGenerating()) === 0) return "the engine stopped";
  }
  assert.fail("the engine is still working on a canceled request");
}

function embed() {
  if (!vllm) return client.embeddings.create({ input: NON_LATIN, model });
  const pooling = client.withOptions({ baseURL: `${target.reranker}/v1` });
  return pooling.embeddings.create({ input: NON_LATIN, model: "reranker" });
}

const sayNonLatin = vllm ? { structured_outputs: { choice: [NON_LATIN] } } : { grammar: `root ::= "${NON_LATIN}"` };
const cases = {
  "chat stream with usage": () => stream({ stream_options: { include_usage: true } }),
  "chat stream non-Latin": () => stream({ messages: [user(NON_LATIN)], ...sayNonLatin, max_tokens: 40 }),
  "tool call stream": callTool,
  responses: respond,
  "responses stream": () => collect(respond({ stream: true })),
  embeddings: embed,
  "cancel a stream": cancelStream,
  [vllm ? "error: unknown model" : "unknown model"]: () => chat({ model: "absent" }),
  "error: messages of the wrong type": () => chat({ messages: "Hello" }),
  "error: prompt too long, stream": () => stream({ messages: [user(NON_LATIN.repeat(4000))] }),
};
for (const [label, size] of Object.entries(SIZES)) {
  const messages = [user("Hello", "x".repeat(size))];
  cases[`chat ${label}`] = () => chat({ messages });
  cases[`chat stream ${label}`] = () => stream({ messages });
  if (vllm) continue; // it has no such route for this model, and closes the connection during the upload
  cases[`error: audio ${label} for a text model`] = async () =>
    client.audio.transcriptions.create({ file: await toFile(new Uint8Array(size), "запись.wav"), model });
}

function describe(error) {
  const details = error.status
    ? { status: error.status, body: error.error }
    : { exception: [error, error.cause, error.cause?.cause].filter(Boolean).join(": ") };
  return { class: error.constructor.name, ...details };
}

async function main() {
  for (const [name, run] of Object.entries(cases)) {
    if (!name.includes(target.only)) continue;
    const result = await run().then(
      (value) => ({ value }),
      (error) => ({ error: describe(error) }),
    );
    console.log(JSON.stringify({ case: name, ...result }));
  }
}

main();
