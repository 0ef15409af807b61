// Downloads of a result. A single query of SQL is run again by the server, so that the file has all its rows.

import type { JSX } from "preact";
import { failureOf, request, urlOf } from "../api/request";
import type { Result } from "../api/result";
import { login } from "../app/session";
import { delimited, json } from "../text/delimited";
import { bytes } from "../text/format";
import { shellQuoted } from "../text/quote";
import { openDialog } from "../ui/dialog";
import { Button, Code, FailureNote, Popover } from "../ui/parts";
import { confirmBriefly, saveFile } from "../ui/transfer";
import type { Run } from "./runs";

/** A download passes through the page's memory. */
const DOWNLOAD_BYTES_MAX = 256 * 1024 * 1024;

const FORMATS = [
  { label: "CSV", ending: "csv", type: "text/csv" },
  { label: "JSON", ending: "json", type: "application/json" },
  { label: "Parquet", ending: "parquet", type: "application/vnd.apache.parquet" },
];

function showCommand(statement: string, database: string, type: string, file: string): void {
  const user = login.peek()?.user;
  const credentials = user?.has_password ? ["-u", user.name] : [];
  const words = [
    "curl",
    ...credentials,
    urlOf("api/v1/sql", { db: database }).href,
    "-H",
    `Accept: ${type}`,
    "-o",
    file,
    "--data-raw",
    statement,
  ];
  openDialog(
    "Too large for the browser",
    <div class="stack">
      <p>The result has more than {bytes(DOWNLOAD_BYTES_MAX)}. This command writes it to a file:</p>
      <Code label="command" text={words.map(shellQuoted).join(" ")} />
    </div>,
  );
}

async function downloadAll(statement: string, database: string, type: string, file: string): Promise<void> {
  confirmBriefly(`Preparing ${file}`);
  try {
    const response = await request(
      "api/v1/sql",
      { db: database },
      { method: "POST", body: statement, headers: { Accept: type } },
    );
    const [reader, pieces] = [response.body?.getReader(), [] as BlobPart[]];
    let size = 0;
    for (let piece = await reader?.read(); piece?.value; piece = await reader?.read()) {
      pieces.push(piece.value);
      size += piece.value.length;
      if (size <= DOWNLOAD_BYTES_MAX) continue;
      await reader?.cancel();
      return showCommand(statement, database, type, file);
    }
    saveFile(file, pieces);
  } catch (error) {
    openDialog("The download failed", <FailureNote failure={failureOf(error)} />);
  }
}

export function Download({
  title,
  last,
  result,
}: {
  title: string;
  last: NonNullable<Run["last"]>;
  result: Result;
}): JSX.Element {
  const { source, answer } = last;
  const isWhole =
    source.language === "sql" && answer.results.length === 1 && !answer.failure && result.tag === undefined;
  const download = ({ ending, type }: (typeof FORMATS)[number]): void => {
    const { columns, rows } = result;
    const file = `${title}.${ending}`;
    if (isWhole) void downloadAll(answer.sent, source.database, type, file);
    else if (ending === "json") saveFile(file, [json(columns, rows)]);
    else saveFile(file, [delimited([columns.map(({ name }) => name), ...rows], ","), "\n"]);
  };
  return (
    <Popover label="Download" icon="download">
      {(close) => (
        <div class="menu">
          {FORMATS.filter(({ ending }) => isWhole || ending !== "parquet").map((format) => (
            <Button
              key={format.label}
              label={format.label}
              look="quiet"
              onClick={() => {
                close();
                download(format);
              }}
            />
          ))}
          <small>
            {isWhole ? "Runs the query again for all its rows. Times are in UTC." : "The rows that the table has."}
          </small>
        </div>
      )}
    </Popover>
  );
}
