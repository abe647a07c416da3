// One entry of the runbook, which is part of the page so that it can be read without the internet.
import type { ComponentChildren } from "preact";
import runbook from "../../../../../../docs/runbook.md";
import { type ViewProps, href } from "../route";
import { type Column, Heading, Table } from "../widgets";

const manual = "https://github.com/rhumb-lb/rhumb/blob/main/docs/";

const entries = runbook.split(/^#{2,3} /m).map((section) => {
  const [title = "", ...blocks] = section.trim().split("\n\n");
  return { anchor: title.toLowerCase().replaceAll(" ", "-"), title, blocks };
});

/** Renders code, bold text and links. */
function inline(text: string): ComponentChildren {
  return text.split(/(`[^`]+`|\*\*[^*]+\*\*|\[[^\]]+\]\([^)]+\))/).map((part) => {
    if (part.startsWith("`")) return <code>{part.slice(1, -1)}</code>;
    if (part.startsWith("**")) return <strong>{part.slice(2, -2)}</strong>;
    const [, label, target] = /^\[(.+)\]\((.+)\)$/s.exec(part) ?? [];
    if (!label || !target) return part;
    if (target.startsWith("#")) return <a href={href("runbook", { id: target.slice(1) })}>{inline(label)}</a>;
    return <a href={new URL(target, manual).href} target="_blank" rel="noreferrer">{inline(label)}</a>;
  });
}

/** Renders a table, a list or a paragraph. */
function Block({ text }: { text: string }) {
  if (text.startsWith("|")) {
    const [headings = [], , ...rows] = text.split("\n").map((line) => line.split("|").slice(1, -1));
    const columns = headings.map((heading, i): Column<string[]> => [heading.replaceAll("`", ""), (row) => inline(row[i] ?? "")]);
    return <Table label="Remedies" rows={rows} id={String} columns={columns} />;
  }
  const [paragraph, ...items] = text.split(/^(?:-|\d+\.) /m);
  if (paragraph) return <p>{inline(text)}</p>;
  const List = text.startsWith("-") ? "ul" : "ol";
  return <List>{items.map((item) => <li>{inline(item)}</li>)}</List>;
}

export function RunbookView({ params }: ViewProps) {
  const entry = entries.find(({ anchor }) => anchor === params.id);
  if (!entry) return <Heading title="Runbook" lead="The runbook has no such entry." />;
  return (
    <>
      <Heading title={entry.title} lead="From the runbook. The dashboard reports a problem sooner than its alert fires." />
      <div class="card body stack prose">{entry.blocks.map((text) => <Block text={text} />)}</div>
    </>
  );
}
