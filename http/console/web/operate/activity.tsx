// The activity screen: statements that run or wait on any node, costly and slow ones that have ended, and what the tenant has used.

import type { JSX } from "preact";
import { tenant } from "../api/request";
import type { NamedRow } from "../api/result";
import { isAdmin, login, rights } from "../app/session";
import { duration } from "../text/format";
import { literal } from "../text/quote";
import { Button, Note, Page } from "../ui/parts";
import { openForm } from "../ui/statement_form";
import { List, type ListColumn, Listing, useRows } from "./listing";

const RUNNING_MS = 1000;
const WAITS_MS = 3000;
const LISTS_MS = 10_000;
/** The statements that fill this screen are left out, unless they take longer than this. */
const BRIEF_SECONDS = 4;

const COLUMNS: ListColumn[] = [
  {
    name: "query_text",
    title: "Statement",
    show: (text, { query_type }) => <code>{text === "…" ? `${query_type} …` : text}</code>,
  },
  { name: "user_name", title: "User" },
  { name: "database_name", title: "Database" },
  { name: "state" },
  { name: "duration", format: "number", show: (seconds) => duration(Number(seconds) * 1000) },
];

const COSTS: ListColumn[] = [
  { name: "query", title: "Statement", format: "code" },
  { name: "language" },
  { name: "user_name", title: "User" },
  { name: "calls", format: "number" },
  ...Object.entries({ total_exec_time: "Total", mean_exec_time: "Mean", max_exec_time: "Longest" }).map(
    ([name, title]): ListColumn => ({ name, title, format: "number", show: (ms) => duration(Number(ms)) }),
  ),
];

const WAITS = `SELECT pid, pg_blocking_pids(pid) AS blockers, locktype, relation::regclass::text AS relation, mode
FROM pg_locks WHERE NOT granted ORDER BY pid`;

function sessionNames(pids: string): string {
  return (pids.match(/\d+/g) ?? []).map((pid) => (pid === "0" ? "a request or task" : pid)).join(", ");
}

function lockName(locktype: string, { relation, mode }: NamedRow): string {
  if (locktype === "transactionid") return "A row";
  return `${locktype === "advisory" ? "An advisory lock" : `Table ${relation}`}, ${mode}`;
}

const USAGE = {
  coord_queries: "queries",
  coord_writes: "writes",
  coord_data_in: "bytes_in",
  coord_data_out: "bytes_out",
  vnode_disk_storage: "on_disk",
};

function usageStatement(): string {
  const parts = Object.entries(USAGE).map(
    ([table, kind]) => `SELECT tenant, database, '${kind}' AS kind, value FROM usage_schema.${table}`,
  );
  const sums = Object.values(USAGE).map((kind) => `coalesce(sum(value) FILTER (WHERE kind = '${kind}'), 0) AS ${kind}`);
  return `SELECT database,\n  ${sums.join(",\n  ")}\nFROM (\n  ${parts.join("\n  UNION ALL ")}\n) AS used\nWHERE tenant = ${literal(tenant.value)} AND database <> ''\nGROUP BY 1 ORDER BY 1`;
}

function killButton({ node_id, query_id, query_text }: NamedRow): JSX.Element {
  const form = {
    title: "Kill a statement",
    verb: "Kill",
    isDangerous: true,
    explanation: query_text?.slice(0, 300),
    statements: () => [`KILL QUERY ${Number(query_id)} ON NODE ${Number(node_id)}`],
    done: "The statement is being stopped",
  };
  return (
    <Button
      label="Kill"
      description={`Kill query ${query_id} on node ${node_id}`}
      look="quiet"
      onClick={() => openForm(form)}
    />
  );
}

function isListed({ state, query_type, query_text = "", duration }: NamedRow): boolean {
  const isOfScreen =
    query_type === "OTHER" ||
    /FROM (usage_schema\.coord_queries UNION|\w+_schema\.sql_history|pg_stat_statements|pg_locks)/.test(query_text);
  return state !== "no answer" && (!isOfScreen || Number(duration) >= BRIEF_SECONDS);
}

export function ActivityScreen(): JSX.Element {
  const all = useRows("SHOW ALL QUERIES", RUNNING_MS);
  const running = all.value?.filter(isListed).sort((one, other) => Number(other.duration) - Number(one.duration));
  const node = login.value?.server.node_id;
  const usage: ListColumn[] = [
    { name: "database" },
    { name: "queries", format: "number" },
    { name: "writes", format: "number" },
    { name: "bytes_in", title: "Written", format: "bytes" },
    { name: "bytes_out", title: "Returned", format: "bytes" },
    { name: "on_disk", title: "In files", format: "bytes" },
  ];
  return (
    <Page
      title="Activity"
      subtitle={
        rights.value?.is_owner
          ? `The statements of the tenant ${tenant.value}, on all nodes.`
          : "Your own statements, on all nodes."
      }
    >
      {all.value
        ?.filter(({ state }) => state === "no answer")
        .map(({ node_id, query_text }) => (
          <Note key={node_id} tone="warning">
            The statements of node {node_id} are missing: {query_text}
          </Note>
        ))}
      <List
        title="Running statements"
        statement="SHOW ALL QUERIES"
        rows={{ ...all, value: running }}
        columns={[{ name: "node_id", title: "Node" }, ...COLUMNS]}
        empty="Nothing is running."
        rowActions={killButton}
        keyOf={(row) => `${row.node_id} ${row.query_id}`}
      />
      <Listing
        title="Waits for locks"
        subtitle="By process id, on all nodes. pg_terminate_backend(id) ends a forgotten session."
        statement={WAITS}
        everyMs={WAITS_MS}
        columns={[
          { name: "pid", title: "Session", show: sessionNames },
          { name: "blockers", title: "Waits for", show: sessionNames },
          { name: "locktype", title: "Lock", show: lockName },
        ]}
        empty="No session waits for a lock."
      />
      <Listing
        title="Costliest statements"
        subtitle={`By their total time on node ${node}`}
        statement="SELECT * FROM pg_stat_statements ORDER BY total_exec_time DESC LIMIT 20"
        everyMs={LISTS_MS}
        columns={COSTS}
        empty="No statement has ended yet."
        keyOf={(row) => `${row.user_name} ${row.database} ${row.queryid}`}
      />
      <Listing
        title="Slow statements"
        subtitle={`Those above the threshold on node ${node}`}
        statement={`SELECT * FROM ${isAdmin.value ? "cluster_schema" : "usage_schema"}.sql_history ORDER BY start_time DESC`}
        everyMs={LISTS_MS}
        columns={[
          { name: "start_time", title: "Started", show: (time) => time.slice(0, 19) },
          ...COLUMNS,
          { name: "tenant_name", title: "Tenant" },
        ]}
        empty="No statement was slow."
        keyOf={(row) => `${row.start_time} ${row.query_id}`}
      />
      <Listing
        title="Usage"
        subtitle={`Of the tenant, on node ${node}`}
        statement={usageStatement()}
        everyMs={LISTS_MS}
        columns={usage}
        empty="Nothing was used yet."
      />
    </Page>
  );
}
