// The list of sources, with their lag and last error.

import type { JSX } from "preact";
import type { NamedRow } from "../api/result";
import type { Loaded } from "../ui/hooks";
import { Badge, List, type ListColumn } from "./listing";

const TONES: Record<string, "good" | "bad"> = { running: "good", failing: "bad" };

const COLUMNS: ListColumn[] = [
  { name: "source_name", title: "Name" },
  { name: "database_name", title: "Database" },
  { name: "connection" },
  { name: "state", show: (state) => <Badge tone={TONES[state] ?? "plain"}>{state}</Badge> },
  { name: "node_id", title: "Node" },
  { name: "messages", format: "number" },
  { name: "rejects", format: "number" },
  { name: "lag", format: "number" },
  { name: "last_error" },
];

export function Sources({ rows }: { rows: Loaded<NamedRow[]> }): JSX.Element {
  return (
    <List
      title="Sources"
      statement="SHOW SOURCES"
      rows={rows}
      columns={COLUMNS}
      empty="CREATE SOURCE reads Kafka, Pulsar or MQTT."
      keyOf={(row) => `${row.database_name} ${row.source_name}`}
    />
  );
}
