// The preview of a file, and the choices for loading it into a new table or an existing one.

import type { ComponentChildren, JSX } from "preact";
import { useState } from "preact/hooks";
import type { Parameters } from "../api/request";
import { namedRows } from "../api/result";
import { rights } from "../app/session";
import { ValueText } from "../result/grid";
import { tables } from "../schema/catalog";
import { counted } from "../text/format";
import { zone } from "../time/zone";
import { useLoaded } from "../ui/hooks";
import { Button, Card, type Choice, Code, FailureNote, Labelled, Note, Scrolling, Select, Switch } from "../ui/parts";
import { importTable } from "./job";
import { COLUMN_TYPES, createStatement, mappingOf, problemOf, tableNameFor, withRole } from "./table_plan";
import { type FileColumn, type Preview, sampleOf, type UploadAnswer, upload } from "./upload";

type Options = Record<string, string>;

const ROLES: Choice[] = [
  ["time", "Time"],
  ["tag", "Tag"],
  ["field", "Field"],
  ["skip", "Leave out"],
];
const VALUES_SHOWN = 3;

/** The options of reading that the form offers, by their names in docs/files.md. Without choices, one is typed. */
const OPTIONS: Record<string, Choice[] | undefined> = {
  type: ["csv", "tsv", "json", "parquet", "avro", "xlsx"],
  delimiter: [",", ";", ["\\t", "tab"], "|"],
  header: ["true", "false"],
  encoding: ["UTF8", "WIN1252", "LATIN1", "LATIN9"],
  decimal_separator: [".", ","],
  thousands: [",", ".", "'", [" ", "space"]],
  dateformat: ["DMY", "MDY", "YMD", "excel"],
  timestampformat: undefined,
  precision: ["s", "ms", "us", "ns"],
  null: undefined,
  skip: undefined,
  sheet: undefined,
};

function ReadingOptions({
  options,
  detected,
  isDoubtful,
  onChange,
}: {
  options: Options;
  detected: Options;
  isDoubtful: boolean;
  onChange: (options: Options) => void;
}): JSX.Element {
  const set = (option: string, value: string): void =>
    onChange(Object.fromEntries(Object.entries({ ...options, [option]: value }).filter(([, given]) => given)));
  const inEffect = Object.entries({ ...detected, ...options }).map(([option, value]) => `${option} ${value}`);
  return (
    <details class="card options" open={isDoubtful || Object.keys(options).length > 0 || undefined}>
      <summary>
        <b>How the file is read</b>
        <span class="muted">{[...inEffect, `times without an offset are in ${zone.value}`].join(" · ")}</span>
      </summary>
      <div class="fields">
        {Object.entries(OPTIONS).map(([option, choices]) => (
          <Labelled key={option} label={option}>
            {(id) =>
              choices ? (
                <Select
                  id={id}
                  label={option}
                  value={options[option] ?? ""}
                  choices={[["", "detect"], ...choices]}
                  onChange={(value) => set(option, value)}
                />
              ) : (
                <input
                  id={id}
                  defaultValue={options[option] ?? ""}
                  onChange={(event) => set(option, event.currentTarget.value)}
                />
              )
            }
          </Labelled>
        ))}
      </div>
    </details>
  );
}

function ColumnChoices({
  preview,
  columns,
  onChange,
}: {
  preview: Preview;
  columns: FileColumn[];
  onChange: (columns: FileColumn[]) => void;
}): JSX.Element {
  const change = (index: number, fields: Partial<FileColumn>): void =>
    onChange(columns.map((column, at) => (at === index ? { ...column, ...fields } : column)));
  return (
    <Scrolling>
      <table class="column-choices">
        <thead>
          <tr>
            {["In the file", "First values", "Use as", "Name", "Type"].map((title) => (
              <th key={title}>{title}</th>
            ))}
          </tr>
        </thead>
        <tbody>
          {columns.map(({ source, name, type, role }, at) => {
            const isFixed = role === "time" || role === "skip";
            return (
              <tr key={source}>
                <th scope="row">{source}</th>
                <td class="samples">
                  {preview.rows.slice(0, VALUES_SHOWN).map((row, number) => (
                    <span key={number}>
                      <ValueText value={row[at]} />
                    </span>
                  ))}
                </td>
                <td>
                  <Select
                    label={`Use of ${source}`}
                    value={role}
                    choices={ROLES}
                    onChange={(chosen) => onChange(withRole(columns, at, chosen as FileColumn["role"]))}
                  />
                </td>
                <td>
                  <input
                    aria-label={`Name of ${source}`}
                    value={name}
                    disabled={isFixed}
                    onInput={(event) => change(at, { name: event.currentTarget.value })}
                  />
                </td>
                <td>
                  <Select
                    label={`Type of ${source}`}
                    value={type}
                    choices={COLUMN_TYPES}
                    isDisabled={isFixed}
                    onChange={(chosen) => change(at, { type: chosen })}
                  />
                </td>
              </tr>
            );
          })}
        </tbody>
      </table>
    </Scrolling>
  );
}

/** Shows the rows of `COPY INTO … WITH (preview)`. */
function Pairing({ answer }: { answer: UploadAnswer }): JSX.Element {
  const rows = answer.results.flatMap(namedRows);
  const titles = {
    name: "In the file",
    first_values: "First values",
    target: "Column",
    type: "Type",
    remark: "Remark",
  };
  return (
    <>
      {rows
        .filter(({ name }) => !name)
        .map(({ remark = "" }) => (
          <Note key={remark} tone={remark.startsWith("error") ? "bad" : "plain"}>
            {remark}
          </Note>
        ))}
      <Card title="Columns" subtitle="From the start of the file">
        <Scrolling>
          <table>
            <thead>
              <tr>
                {Object.values(titles).map((title) => (
                  <th key={title}>{title}</th>
                ))}
              </tr>
            </thead>
            <tbody>
              {rows
                .filter(({ name }) => name)
                .map((row) => (
                  <tr key={row.name}>
                    {Object.keys(titles).map((key) => (
                      <td key={key}>{row[key]}</td>
                    ))}
                  </tr>
                ))}
            </tbody>
          </table>
        </Scrolling>
      </Card>
    </>
  );
}

/** `children` is the choice of the database. */
export function TableForm({
  file,
  database,
  children,
}: {
  file: File;
  database: string;
  children: ComponentChildren;
}): JSX.Element {
  const [isNew, setNew] = useState(rights.value?.is_owner ?? false);
  const [names, setNames] = useState<{ new?: string; existing?: string }>({});
  const [options, setOptions] = useState<Options>({});
  const [skipsInvalid, setSkipsInvalid] = useState(false);
  const [edited, setEdited] = useState<{ of: string; columns: FileColumn[] } | undefined>(undefined);
  const existing = useLoaded(database, () => tables(database))
    .value?.filter(({ isView }) => !isView)
    .map(({ name }) => name);
  const alike = existing?.find((name) => name === tableNameFor(file.name, []));
  const table = isNew
    ? (names.new ?? tableNameFor(file.name, existing ?? []))
    : (names.existing ?? alike ?? existing?.[0] ?? "");

  const reading: Parameters = { ...options, on_error: skipsInvalid ? "ignore" : undefined };
  const asked: Parameters = {
    ...(isNew ? options : { ...reading, table }),
    db: database,
    name: file.name,
    preview: "true",
  };
  const { value: answer, failure: unread } = useLoaded(JSON.stringify(asked), async (signal) =>
    isNew || table ? upload(await sampleOf(file), asked, signal) : undefined,
  );
  const preview = answer?.preview;
  // The user's choices outlast a new preview that finds the same columns.
  const proposed = JSON.stringify(preview?.columns);
  const columns = edited?.of === proposed ? edited?.columns : preview?.columns;
  const problem = columns && problemOf(columns, { ...preview?.detected, ...options });
  const create = columns && createStatement(database, table, columns);
  // An ordinary table has no preview, but is loaded wholly or not at all.
  const failure =
    unread ?? (answer?.failure?.message.startsWith("preview for an ordinary") ? undefined : answer?.failure);

  const submit = (event: Event): void => {
    event.preventDefault();
    void importTable(file, {
      table: { database, name: table, isView: false },
      create,
      parameters: { ...reading, ...(columns && mappingOf(columns)) },
    });
  };
  return (
    <form class="stack" onSubmit={submit}>
      <div class="card fields">
        {children}
        <Switch
          label="Kind of table"
          value={isNew ? "new" : "existing"}
          choices={[
            ["new", "New table"],
            ["existing", "Existing table"],
          ]}
          onChange={(kind) => setNew(kind === "new")}
        />
        <Labelled label="Table">
          {(id) =>
            isNew ? (
              <input
                id={id}
                value={table}
                onInput={(event) => setNames({ ...names, new: event.currentTarget.value })}
              />
            ) : (
              <Select
                id={id}
                label="Table"
                value={table}
                choices={existing ?? []}
                onChange={(name) => setNames({ ...names, existing: name })}
              />
            )
          }
        </Labelled>
        <label class="check">
          <input
            type="checkbox"
            checked={skipsInvalid}
            onChange={(event) => setSkipsInvalid(event.currentTarget.checked)}
          />
          Skip invalid rows
        </label>
        <span class="spacer" />
        <Button
          label="Import"
          icon="upload"
          look="primary"
          isDisabled={!answer || !existing || !table || failure !== undefined || problem !== undefined}
        />
      </div>
      <FailureNote failure={failure} />
      {problem && <Note tone="bad">{problem}</Note>}
      {preview?.doubts.map((doubt) => (
        <Note key={doubt} tone="warning">
          {doubt}
        </Note>
      ))}
      <ReadingOptions
        options={options}
        detected={preview?.detected ?? {}}
        isDoubtful={failure !== undefined || Boolean(preview?.doubts.length)}
        onChange={setOptions}
      />
      {!answer && !failure && table && <output class="muted">Reading the file…</output>}
      {!isNew && answer && answer.results.length > 0 && <Pairing answer={answer} />}
      {preview && columns && (
        <Card title="Columns" subtitle={`Proposed from ${counted(preview.examined_rows, "row")} – ${preview.reason}`}>
          <ColumnChoices
            preview={preview}
            columns={columns}
            onChange={(changed) => setEdited({ of: proposed, columns: changed })}
          />
        </Card>
      )}
      {create && <Code label="SQL" text={`${create};`} />}
    </form>
  );
}
