// The page of one table or view: its size, retention, series, definition and newest rows.

import type { JSX } from "preact";
import { Failure } from "../api/request";
import { read, readColumn, readRows } from "../api/script";
import { navigate, route } from "../app/router";
import { rights } from "../app/session";
import { runTab } from "../query/runs";
import { openQuery } from "../query/tabs";
import { Grid } from "../result/grid";
import { bytes, counted, grouped, heading, retention } from "../text/format";
import { literal, name } from "../text/quote";
import { useLoaded } from "../ui/hooks";
import { Button, Card, Code, FailureNote, Page, Scrolling, Stat } from "../ui/parts";
import { openDropForm } from "../ui/statement_form";
import { columns, type Table, type TableColumn, tables } from "./catalog";

/** Series are counted up to this number. */
const SERIES_COUNTED_MAX = 100_000;
const VALUES_SHOWN_MAX = 5;
const NEWEST_ROWS = 100;

interface TagSummary {
  tag: string;
  values: string[];
}

function atLeast(count: number): string {
  return count > SERIES_COUNTED_MAX ? `over ${grouped(SERIES_COUNTED_MAX)}` : grouped(count);
}

async function seriesOf(
  table: Table,
  own: TableColumn[],
  signal: AbortSignal,
): Promise<{ count: number; tags: TagSummary[] }> {
  const [from, limit] = [`ON ${name(table.database)} FROM ${name(table.name)}`, `LIMIT ${SERIES_COUNTED_MAX + 1}`];
  const tags: TagSummary[] = [];
  for (const { name: tag } of own.filter(({ kind }) => kind === "tag")) {
    tags.push({
      tag,
      values: await readColumn(`SHOW TAG VALUES ${from} WITH KEY = ${name(tag)} ${limit}`, { signal }, 1),
    });
  }
  tags.sort((one, other) => other.values.length - one.values.length);
  return { count: (await readColumn(`SHOW SERIES ${from} ${limit}`, { signal })).length, tags };
}

function Tags({ tags }: { tags: TagSummary[] }): JSX.Element {
  return (
    <Card title="Series by tag" subtitle="The tag with the most values multiplies the series most.">
      <Scrolling>
        <table>
          <thead>
            <tr>
              <th>Tag</th>
              <th class="is-number">Values</th>
              <th>Such as</th>
            </tr>
          </thead>
          <tbody>
            {tags.map(({ tag, values }) => (
              <tr key={tag}>
                <td>{tag}</td>
                <td class="is-number">{atLeast(values.length)}</td>
                <td>{values.slice(0, VALUES_SHOWN_MAX).join(", ")}</td>
              </tr>
            ))}
          </tbody>
        </table>
      </Scrolling>
    </Card>
  );
}

function Details({ table, own }: { table: Table; own: TableColumn[] }): JSX.Element {
  const full = name(table.database, table.name);
  const isSeries = own.some(({ kind }) => kind === "time");
  const rowsQuery = `SELECT * FROM ${full}${isSeries ? ' ORDER BY "time" DESC' : ""} LIMIT ${NEWEST_ROWS}`;
  const rows = useLoaded(rowsQuery, (signal) => read(rowsQuery, { signal }));
  const definition = useLoaded(full, (signal) => readColumn(`SHOW CREATE TABLE ${full}`, { signal }));
  const series = useLoaded(full, async (signal) => (isSeries ? seriesOf(table, own, signal) : undefined)).value;
  // A view may be as expensive as any query, so it is not counted.
  const figure = (statement: string): string | undefined =>
    useLoaded(statement, async (signal) => (table.isView ? [] : readColumn(statement, { signal }))).value?.[0];
  const count = figure(`SELECT count(*) FROM ${full}`);
  const size = figure(`SELECT pg_total_relation_size(${literal(full)})`);
  const ttl = useLoaded(full, (signal) => readRows(`DESCRIBE DATABASE ${name(table.database)}`, { signal })).value?.[0]
    ?.ttl;
  const query = (): void =>
    void runTab(openQuery({ title: table.name, language: "sql", database: table.database, text: rowsQuery }).id);
  return (
    <>
      {!table.isView && (
        <div class="stats">
          <Stat label="Rows" value={count && grouped(Number(count))} />
          <Stat label="Size" value={size && bytes(Number(size))} />
          {isSeries && <Stat label="Series" value={series && atLeast(series.count)} />}
          {isSeries && <Stat label="Rows are kept" value={ttl && retention(ttl)} />}
        </div>
      )}
      <Card
        title={isSeries ? "Newest rows" : "First rows"}
        actions={<Button label="Open as a query" icon="code" look="quiet" onClick={query} />}
      >
        <FailureNote failure={rows.failure} />
        {rows.value && (
          <div class="grid-box" style={{ height: `${Math.min(320, 64 + 26 * rows.value.rows.length)}px` }}>
            <Grid label="Rows" columns={rows.value.columns} rows={rows.value.rows} />
          </div>
        )}
      </Card>
      {series && series.tags.length > 0 && <Tags tags={series.tags} />}
      <Card title="Definition" subtitle={counted(own.length, "column")}>
        <FailureNote failure={definition.failure} />
        {definition.value && (
          <Code label="definition" text={definition.value.map((statement) => `${statement};`).join("\n")} />
        )}
      </Card>
    </>
  );
}

/** Returns the word that DROP needs. The catalog lists a materialized view as a view. */
async function kindOf(table: Table): Promise<string> {
  if (!table.isView) return "table";
  const [definition = ""] = await readColumn(`SHOW CREATE TABLE ${name(table.database, table.name)}`).catch(() => []);
  if (definition.startsWith("CREATE EXTERNAL")) return "table";
  return definition.startsWith("CREATE MATERIALIZED") ? "materialized view" : "view";
}

export function TablePage(): JSX.Element {
  const { parameters } = route.value;
  const [database, own] = [parameters.get("db") ?? "public", parameters.get("name") ?? ""];
  const { value, failure } = useLoaded(name(database, own), async () => {
    const table = (await tables(database)).find((table) => table.name === own);
    if (!table) throw new Failure(`There is no table ${name(database, own)} that you may read.`);
    const listed = (await readRows(`SHOW FULL TABLES ON ${name(database)}`)).find((row) => row.table_name === own);
    return { table, own: await columns(table), kind: await kindOf(table), exactKind: listed?.table_kind };
  });
  const kind = value?.kind ?? "table";
  const drop = (): void =>
    openDropForm(kind, own, `DROP ${kind.toUpperCase()} ${name(database, own)}`, () => navigate("query"));
  const actions = value && rights.value?.is_owner && <Button label={`Drop ${kind}`} icon="trash" onClick={drop} />;
  return (
    <Page
      title={own || "Table"}
      subtitle={`${heading(value?.exactKind ?? kind)} of the database ${database}`}
      actions={actions}
    >
      <FailureNote failure={failure} />
      {value && <Details key={name(database, own)} table={value.table} own={value.own} />}
    </Page>
  );
}
