// The list of whatever is stuck, rejects rows or holds back expiry, in all tenants.

import type { JSX } from "preact";
import type { NamedRow } from "../api/result";
import type { Loaded } from "../ui/hooks";
import { Badge, List, type ListColumn } from "./listing";

export const PROBLEMS = "SELECT * FROM cluster_schema.problems";

const COLUMNS: ListColumn[] = [
  { name: "kind" },
  { name: "name" },
  { name: "tenant_name", title: "Tenant" },
  { name: "database_name", title: "Database" },
  { name: "state", show: (state) => <Badge tone={/failing|lost/.test(state) ? "bad" : "warning"}>{state}</Badge> },
  { name: "detail" },
];

export function Problems({ rows }: { rows: Loaded<NamedRow[]> }): JSX.Element {
  return (
    <List
      title="Problems"
      statement={PROBLEMS}
      rows={rows}
      columns={COLUMNS}
      empty="Nothing is stuck."
      keyOf={(row) => Object.values(row).join(" ")}
    />
  );
}
