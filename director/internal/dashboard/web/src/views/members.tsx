// The daemons, grouped by the version that they run.
import { count, list } from "../format";
import type { Overview } from "../schema";
import { Card, Table } from "../widgets";

export function Versions({ overview: { members } }: { overview: Overview }) {
  if (!members) return null;
  const names = new Map<string, string[]>();
  for (const { name, down, version = "Not reported" } of members) {
    names.set(version, [...(names.get(version) ?? []), down ? `${name} (down)` : name]);
  }
  return (
    <Card title="Versions">
      <Table label="Versions" rows={[...names]} id={([version]) => version} limit={6} columns={[
        ["Version", ([version]) => <strong class="key-id">{version}</strong>, "detours"],
        ["Members", ([, all]) => list(all, 12), "detours"],
        ["Count", ([, all]) => count(all.length), "number wide"],
      ]} />
    </Card>
  );
}
