// Streams through rhumb connect with openai for Node at its default settings. suites/connect describes the protocol.
/* global console */
const { readFileSync } = require("node:fs");
const { OpenAI } = require("openai");

const client = new OpenAI();
const report = (fields) => console.log(JSON.stringify(fields));

async function stream(job, prompt) {
  const messages = [{ role: "user", content: prompt }];
  const request = { model: job.model, messages, max_tokens: job.tokens, temperature: 0, stream: true };
  let finished = false;
  for await (const chunk of await client.chat.completions.create(request)) {
    finished ||= Boolean(chunk.choices[0].finish_reason);
    report({ prompt, text: chunk.choices[0].delta.content ?? "" });
  }
  if (!finished) throw new Error("the stream has no finish reason");
}

report({ ready: true });
const job = JSON.parse(readFileSync(0, "utf8"));
for (const prompt of job.prompts) {
  stream(job, prompt).then(
    () => report({ prompt, done: true }),
    (error) => report({ prompt, error: String(error) }),
  );
}
