// Runs an import. It goes on while the user looks at other screens, and ends by saying exactly what is stored.

import { effect, signal } from "@preact/signals";
import { tenant as currentTenant, type Failure, failureOf, type Parameters, request } from "../api/request";
import type { Notice } from "../api/result";
import { changes, runScript } from "../api/script";
import { owner } from "../app/storage";
import type { Table } from "../schema/catalog";
import { counted } from "../text/format";
import { name } from "../text/quote";
import { type Progress, type UploadAnswer, upload } from "./upload";

export interface Ending {
  /** What is in the database now. */
  stored: string;
  failure?: Failure;
  notices: Notice[];
  table?: Table;
}

export interface Job {
  progress: Progress;
  /** Which of several files it is at. */
  file?: string;
  /** Set while stopping leaves a known state. */
  cancel?: () => void;
}

export interface TableImport {
  table: Table;
  /** The statement that makes the table, unless it exists. */
  create?: string;
  parameters: Parameters;
}

export type Files = [File, ...File[]];

export const chosenFiles = signal<Files | undefined>(undefined);
export const job = signal<Job | undefined>(undefined);
export const ending = signal<Ending | undefined>(undefined);

const NOTHING = "Nothing was stored.";
/** Line protocol is sent in pieces of about this size. */
const PIECE_BYTES = 4 << 20;

/** Returns false while another file is being imported. */
export function takeFiles([first, ...others]: File[]): boolean {
  if (job.peek()) return false;
  ending.value = undefined;
  chosenFiles.value = first && [first, ...others];
  return true;
}

effect(() => {
  void owner.value;
  takeFiles([]);
});

addEventListener("beforeunload", (event) => job.peek() && event.preventDefault());

/** `work` must name the tenant in each request, because the user may enter another one meanwhile. */
async function run(work: (tenant: string) => Promise<Ending>): Promise<void> {
  const tenant = currentTenant.peek();
  ending.value = undefined;
  job.value = { progress: { phase: "sending", share: 0 } };
  const ended = await work(tenant);
  changes.value += 1;
  const elsewhere = { stored: `In the tenant ${tenant}: ${ended.stored}`, table: undefined };
  ending.value = tenant === currentTenant.peek() ? ended : { ...ended, ...elsewhere };
  job.value = undefined;
}

/** Says what a load that failed has left in a table that existed before. */
function storedAfter({ failure, wasSent }: UploadAnswer): string {
  if (wasSent && failure?.isUnanswered)
    return "The answer was lost, so the file may be stored. In a table with a key, importing it again makes no duplicates.";
  return failure?.sqlstate === "40003" ? "The load was interrupted, so the file may be stored." : NOTHING;
}

/** Returns undefined if the user may not read the table. */
async function countRows(full: string, tenant: string): Promise<number | undefined> {
  const count = (await runScript(`SELECT count(*) FROM ${full}`, { tenant })).results[0]?.rows[0]?.[0];
  return count ? Number(count) : undefined;
}

async function dropAgain(full: string, tenant: string, answer: UploadAnswer, failure: Failure): Promise<Ending> {
  const left = (await runScript(`DROP TABLE ${full}`, { tenant })).failure;
  if (left)
    return {
      stored: `The new table keeps what was stored, because it could not be dropped: ${left.message}`,
      failure,
      notices: answer.notices,
    };
  return { stored: `${NOTHING} The new table was dropped again.`, failure, notices: [] };
}

export function importTable(files: Files, { table, create, parameters }: TableImport): Promise<void> {
  return run(async (tenant) => {
    const full = name(table.database, table.name);
    const refused = create === undefined ? undefined : (await runScript(create, { tenant })).failure;
    if (refused) return { stored: NOTHING, failure: refused, notices: [] };
    const before = create === undefined ? await countRows(full, tenant) : 0;
    const [stopper, notices] = [new AbortController(), [] as Notice[]];
    let total = 0;
    for (const [at, file] of files.entries()) {
      const report = (progress: Progress): void => {
        // A table that existed might still get the file.
        const cancel = create !== undefined || progress.phase === "sending" ? () => stopper.abort() : undefined;
        job.value = { progress, cancel, file: files.length > 1 ? `File ${at + 1} of ${files.length}` : undefined };
      };
      const target = { tenant, db: table.database, table: table.name, name: file.name };
      const answer = await upload(file, { ...parameters, ...target }, stopper.signal, report);
      notices.push(...answer.notices.filter(({ message }) => notices.every((told) => told.message !== message)));
      const { failure } = answer;
      if (failure && create !== undefined) return dropAgain(full, tenant, answer, failure);
      const earlier = at > 0 ? `Imported ${counted(total, "row")} before ${file.name}. Of that file: ` : "";
      if (failure) return { stored: earlier + storedAfter(answer), failure, notices };
      total += answer.results[0]?.changed ?? 0;
    }
    // The server itself warns of rows that replace each other within one file.
    const after = before === 0 && files.length === 1 ? undefined : await countRows(full, tenant);
    const replaced = before === undefined || after === undefined ? 0 : before + total - after;
    const message = `${counted(replaced, "row")} replaced one with the same time and tags. Files of different devices need a tag that tells them apart.`;
    if (replaced > 0) notices.push({ severity: "WARNING", message });
    return { stored: `Imported ${counted(total, "row")} into ${table.name}.`, notices, table };
  });
}

/** Returns the piece of whole lines that begins at an offset, and how many lines it has. */
async function pieceAt(file: File, offset: number): Promise<{ piece: Blob; lines: number }> {
  const bytes = new Uint8Array(await file.slice(offset, offset + PIECE_BYTES).arrayBuffer());
  const isLast = offset + bytes.length >= file.size;
  const length = isLast ? bytes.length : bytes.lastIndexOf(10) + 1 || bytes.length;
  let lines = bytes[length - 1] === 10 ? 0 : 1;
  for (let at = 0; at < length; at++) if (bytes[at] === 10) lines += 1;
  return { piece: file.slice(offset, offset + length), lines };
}

export function importLines(file: File, database: string, precision: string): Promise<void> {
  return run(async (tenant) => {
    let [offset, stored, isCancelled] = [0, 0, false];
    const cancel = (): void => {
      isCancelled = true;
    };
    const soFar = (): string =>
      stored > 0 ? `The first ${counted(stored, "line")} of the file were stored.` : NOTHING;
    try {
      // It stops only between two pieces, so that what is stored is known.
      while (offset < file.size && !isCancelled) {
        job.value = { progress: { phase: "loading", share: offset / file.size, rows: stored }, cancel };
        const { piece, lines } = await pieceAt(file, offset);
        await request(
          "api/v1/write",
          { tenant, db: database, precision, strict: "true" },
          { method: "POST", body: piece },
        );
        [offset, stored] = [offset + piece.size, stored + lines];
      }
    } catch (error) {
      const failure = failureOf(error);
      const notices = (failure.lines ?? []).map(
        ({ line, reason }): Notice => ({ severity: "WARNING", message: `Line ${stored + line}: ${reason}` }),
      );
      const taken = Number(/were not taken, (\d+) were/.exec(failure.message)?.[1] ?? 0);
      const before = stored > 0 ? `${soFar()} ` : "";
      if (failure.isUnanswered)
        return {
          stored: `${before}The answer to the next piece was lost. Importing the file again makes no duplicates of lines that have a time.`,
          failure,
          notices,
        };
      return {
        stored: taken > 0 ? `${before}Of the next piece, ${counted(taken, "line was", "lines were")} stored.` : soFar(),
        failure,
        notices,
      };
    }
    if (offset < file.size)
      return { stored: soFar(), failure: failureOf(new DOMException("", "AbortError")), notices: [] };
    return { stored: `Imported ${counted(stored, "line")} into the database ${database}.`, notices: [] };
  });
}
