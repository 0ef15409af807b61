// Reads the annotated CSV that answers Flux. All tables of a result become one, with the columns of them all.

import { Failure } from "../api/request";
import { type Column, emptyResult, type Result, type Row, type Value } from "../api/result";
import { timestampText, zone } from "../time/zone";

const TIME = "timestamp with time zone";
const TYPES: Record<string, string> = {
  double: "double precision",
  long: "bigint",
  unsignedLong: "numeric",
  boolean: "boolean",
  dateTime: TIME,
};
/** Each line begins with the annotation, the name of the result, and the number of the table. */
const LEADING_CELLS = 3;

function cellsOf(record: string): string[] {
  const cells = `${record},`.matchAll(/(?:"([^"]*(?:""[^"]*)*)"|([^,]*)),/g);
  return [...cells].map(([, quoted, plain]) => quoted?.replaceAll('""', '"') ?? plain ?? "");
}

function cellValue(cell: string, type: string | undefined): Value {
  if (cell === "") return null;
  const [, whole, fraction] = (type === TIME && /^(.{19})(\.\d+)?Z$/.exec(cell)) || [];
  return whole ? timestampText(Date.parse(`${whole}Z`), zone.peek(), fraction) : cell;
}

export class AnnotatedCsv {
  private readonly named = new Map<string, Result>();
  private annotations = new Map<string, string[]>();
  private header: string[] | undefined;
  /** The result of the rows below the header, and the place of each of their cells in it. */
  private target: { result: Result; places: number[] } | undefined;
  /** The lines of a record whose quotes are still open. */
  private open: string[] = [];

  constructor(private readonly rowsMax: number) {}

  get isTruncated(): boolean {
    return this.target?.result.isTruncated ?? false;
  }

  /** Takes a line without its line feed. Throws the error that a table reports. */
  add(line: string): void {
    const togglesQuote = line.split('"').length % 2 === 0;
    const wasOpen = this.open.push(line) > 1;
    if (togglesQuote !== wasOpen) return;
    const record = this.open.splice(0).join("\n").replace(/\r$/, "");
    if (record === "") {
      [this.annotations, this.header, this.target] = [new Map(), undefined, undefined];
      return;
    }
    const cells = cellsOf(record);
    if (cells[0]) this.annotations.set(cells[0], cells);
    else if (!this.header) this.header = cells;
    else if (this.header[1] === "error") throw new Failure(cells[1] ?? "");
    else this.addRow(cells, this.header);
  }

  /** Bounds that are the same in all rows only repeat the range, and are left out beside `_time`. */
  results(): Result[] {
    return [...this.named.values()].map((result) => {
      const hasTime = result.columns.some(({ name }) => name === "_time");
      const isRange = ({ name }: Column, at: number): boolean =>
        hasTime && /^_(start|stop)$/.test(name) && result.rows.every((row) => row[at] === result.rows[0]?.[at]);
      const kept = [...result.columns.entries()].filter(([at, column]) => !isRange(column, at));
      kept.sort(([, one], [, other]) => Number(other.name === "_time") - Number(one.name === "_time"));
      const rows = result.rows.map((row) => kept.map(([at]) => row[at] ?? null));
      return { ...result, columns: kept.map(([, column]) => column), rows };
    });
  }

  private addRow(cells: string[], header: string[]): void {
    this.target ??= this.targetOf(cells[1] || (this.annotations.get("#default")?.[1] ?? ""), header);
    const { result, places } = this.target;
    result.isTruncated = result.rows.length >= this.rowsMax;
    if (result.isTruncated) return;
    const row: Row = [];
    for (const [at, place] of places.entries()) {
      row[place] = cellValue(cells[at + LEADING_CELLS] ?? "", result.columns[place]?.type);
    }
    result.rows.push(row);
  }

  private targetOf(resultName: string, header: string[]): { result: Result; places: number[] } {
    const result = this.named.get(resultName) ?? emptyResult();
    this.named.set(resultName, result);
    const places = header.slice(LEADING_CELLS).map((name, at) => {
      const type = TYPES[this.annotations.get("#datatype")?.[at + LEADING_CELLS]?.split(":")[0] ?? ""] ?? "text";
      const place = result.columns.findIndex((column) => column.name === name && column.type === type);
      return place >= 0 ? place : result.columns.push({ name, type }) - 1;
    });
    return { result, places };
  }
}
