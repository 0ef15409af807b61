// The readers of the change log, with their lag and last error.

import type { JSX } from "preact";
import type { NamedRow } from "../api/result";
import type { Loaded } from "../ui/hooks";
import { Badge, List, type ListColumn } from "./listing";

function isInTrouble({ state, last_error }: NamedRow): boolean {
  return state === "lost" || state === "fenced" || Boolean(last_error);
}

const COLUMNS: ListColumn[] = [
  { name: "reader_name", title: "Name" },
  { name: "kind" },
  { name: "databases", show: (databases) => databases || "all" },
  {
    name: "state",
    show: (state, row) => (
      <Badge tone={isInTrouble(row) ? "bad" : state === "active" ? "good" : "plain"}>{state}</Badge>
    ),
  },
  { name: "lag_seconds", title: "Lag", show: (seconds) => `${seconds} s` },
  { name: "kept_bytes", title: "Unread", format: "bytes" },
  { name: "last_error" },
];

export function Readers({ rows }: { rows: Loaded<NamedRow[]> }): JSX.Element {
  return (
    <List
      title="Readers of changes"
      statement="SHOW READERS"
      rows={rows}
      columns={COLUMNS}
      empty="No archive, replication slot or subscription reads changes."
      keyOf={(row) => `${row.tenant_name} ${row.kind} ${row.reader_name}`}
    />
  );
}
