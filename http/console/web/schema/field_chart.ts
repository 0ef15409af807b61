// Writes the query that charts a field, over the time in which its table has rows.

import { ROWS_MAX } from "../api/result";
import { read } from "../api/script";
import type { Language } from "../languages/language";
import type { SavedQuery } from "../query/library";
import { SERIES_MAX } from "../result/series";
import { name } from "../text/quote";
import { DEFAULT_RANGE, rangeAround } from "../time/range";
import { instantOf } from "../time/zone";
import { columns, type Table } from "./catalog";

export async function fieldChart(
  table: Table,
  field: string,
  language: Language,
): Promise<Omit<SavedQuery, "id"> & { rowsMax: number }> {
  const { database } = table;
  const tags = (await columns(table)).filter(({ kind }) => kind === "tag").map((column) => column.name);
  // What cannot be read here fails again in the query itself, where the error is shown.
  const rowsOf = (statement: string): Promise<(string | null)[][]> =>
    read(statement, { database }).then(
      ({ rows }) => rows,
      () => [],
    );
  const [[extent], series] = await Promise.all([
    rowsOf(`SELECT min("time"), max("time") FROM ${name(table.name)}`),
    tags.length > 0 ? rowsOf(`SHOW SERIES FROM ${name(table.name)} LIMIT ${SERIES_MAX + 1}`) : [],
  ]);
  const [first = Number.NaN, last = Number.NaN] = (extent ?? []).map((text) => instantOf(text ?? ""));
  return {
    title: `${table.name}.${field}`,
    language: language.id,
    database,
    // More series than a chart draws are averaged into one line.
    text: language.chartQuery({ table: table.name, field, tags: series.length > SERIES_MAX ? [] : tags }),
    range: first <= last ? rangeAround(first, last) : DEFAULT_RANGE,
    chart: { kind: "lines", hidden: [] },
    rowsMax: ROWS_MAX,
  };
}
