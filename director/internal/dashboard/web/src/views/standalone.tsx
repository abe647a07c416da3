// The overview of an agent outside any fleet: its models, pods and history.
import { type ViewProps, navigate } from "../route";
import { Card, Table } from "../widgets";
import { BusyModels } from "./busy";
import { Attention } from "./findings";
import { Versions } from "./members";
import { Headline, type Pool, modelColumn, poolColumns } from "./overview";
import { Pods } from "./pods";
import { Providers } from "./providers";
import { LastHour } from "./region";

const fleetColumns = ["Share", "Rerouting"];

export function StandaloneView({ overview, params }: ViewProps) {
  const region = overview.regions[0]!;
  const pools = region.models.map((model): Pool => ({ region, model }));
  const model = region.models.find(({ name }) => name === params.model) ?? region.models[0];
  return (
    <>
      <Headline overview={overview} />
      <Attention overview={overview} />
      <BusyModels overview={overview} />
      {model && (
        <Card title="Models">
          <Table label="Models" rows={pools} id={(pool) => pool.model.name} limit={8}
            columns={[modelColumn(overview), ...poolColumns(pools).filter(([title]) => !fleetColumns.includes(title))]} />
        </Card>
      )}
      <Pods region={region.id} />
      <Providers overview={overview} />
      {model && <LastHour region={region} model={model.name} now={overview.time} onModel={(name) => navigate("", { model: name })} />}
      <Versions overview={overview} />
    </>
  );
}
