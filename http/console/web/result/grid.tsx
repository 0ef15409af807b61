// The grid of a result. It draws only the visible cells, shows values exactly as the server wrote them, and copies
// ranges.

import type { JSX } from "preact";
import { useId, useMemo, useRef, useState } from "preact/hooks";
import { type Column, isNumber, type Row, type Value } from "../api/result";
import { delimited } from "../text/delimited";
import { counted, shortened } from "../text/format";
import { useViewport, visibleRows } from "../ui/hooks";
import { copyText } from "../ui/transfer";

const ROW_PX = 26;
const HEAD_PX = 42;
const CHARACTER_PX = 7.6;
const COLUMN_PX = { min: 72, max: 420 };
/** How many rows decide the widths, and how many characters a cell draws. */
const MEASURED_ROWS_MAX = 200;
const CELL_CHARACTERS_MAX = 400;

interface Cell {
  row: number;
  column: number;
}

function shortType({ type }: Column): string {
  return type.replace(" with time zone", "tz").replace(" without time zone", "").replace(" precision", "");
}

function widthsOf(columns: Column[], rows: Row[]): number[] {
  const measured = rows.slice(0, MEASURED_ROWS_MAX);
  return columns.map((column, at) => {
    const longest = Math.max(
      column.name.length,
      shortType(column).length - 2,
      ...measured.map((row) => row[at]?.length ?? 0),
    );
    return Math.min(COLUMN_PX.max, Math.max(COLUMN_PX.min, Math.ceil(longest * CHARACTER_PX) + 24));
  });
}

export function ValueText({ value }: { value: Value | undefined }): JSX.Element {
  if (value === null || value === undefined) return <i class="absent">NULL</i>;
  if (value === "") return <i class="absent">empty</i>;
  return <>{shortened(value, CELL_CHARACTERS_MAX).replace(/\r?\n/g, "↵")}</>;
}

/** Returns the cell that a key moves to. */
function moved(event: KeyboardEvent, { row, column }: Cell, last: Cell, pageRows: number): Cell | undefined {
  const far = event.ctrlKey || event.metaKey ? Number.POSITIVE_INFINITY : 1;
  const steps: Record<string, [number, number]> = {
    ArrowUp: [-far, 0],
    ArrowDown: [far, 0],
    ArrowLeft: [0, -far],
    ArrowRight: [0, far],
    PageUp: [-pageRows, 0],
    PageDown: [pageRows, 0],
    Home: [far > 1 ? -far : 0, -last.column],
    End: [far > 1 ? far : 0, last.column],
  };
  const step = steps[event.key];
  const within = (index: number, max: number): number => Math.max(0, Math.min(max, index));
  return step && { row: within(row + step[0], last.row), column: within(column + step[1], last.column) };
}

export function Grid({ label, columns, rows }: { label: string; columns: Column[]; rows: Row[] }): JSX.Element {
  const [id, element] = [useId(), useRef<HTMLDivElement>(null)];
  const viewport = useViewport(element);
  const [resized, setResized] = useState<Record<number, number>>({});
  const [selection, setSelection] = useState<{ anchor: Cell; focus: Cell } | undefined>(undefined);
  const widths = useMemo(() => widthsOf(columns, rows), [columns, rows]).map((width, at) => resized[at] ?? width);
  const gutter = Math.ceil(String(rows.length).length * CHARACTER_PX) + 22;
  const lefts = [gutter];
  for (const width of widths) lefts.push((lefts.at(-1) ?? 0) + width);
  const last = { row: rows.length - 1, column: columns.length - 1 };
  const { anchor, focus } =
    selection && selection.focus.row <= last.row ? selection : { anchor: undefined, focus: undefined };
  const span = (of: keyof Cell): [number, number] =>
    anchor && focus ? [Math.min(anchor[of], focus[of]), Math.max(anchor[of], focus[of])] : [0, -1];
  const [[top, bottom], [left, right]] = [span("row"), span("column")];

  const select = (cell: Cell, extendsRange: boolean): void =>
    setSelection({ anchor: (extendsRange && anchor) || cell, focus: cell });
  const reveal = ({ row, column }: Cell): void => {
    const [start = 0, end = 0] = lefts.slice(column);
    element.current?.scrollTo(
      Math.min(start - gutter, Math.max(viewport.left, end - viewport.width)),
      Math.min(row * ROW_PX, Math.max(viewport.top, (row + 1) * ROW_PX + HEAD_PX - viewport.height)),
    );
  };
  const copy = (): void => {
    const cells = rows.slice(top, bottom + 1).map((row) => row.slice(left, right + 1));
    const count = cells.length * (right - left + 1);
    if (count > 0)
      copyText(count === 1 ? (cells[0]?.[0] ?? "NULL") : delimited(cells, "\t"), `Copied ${counted(count, "cell")}`);
  };
  const onKeyDown = (event: KeyboardEvent): void => {
    if (rows.length === 0) return;
    const command = event.ctrlKey || event.metaKey ? event.key : "";
    const target = moved(event, focus ?? { row: -1, column: 0 }, last, Math.floor(viewport.height / ROW_PX) - 2);
    if (command === "c") copy();
    else if (command === "a") setSelection({ anchor: last, focus: { row: 0, column: 0 } });
    else if (target) {
      select(target, event.shiftKey);
      reveal(target);
    } else return;
    event.preventDefault();
  };
  const onPointer = (event: PointerEvent): void => {
    const { row, column } = (event.target as HTMLElement).closest<HTMLElement>("[data-row]")?.dataset ?? {};
    if (event.buttons === 1 && row)
      select({ row: Number(row), column: Number(column) }, event.shiftKey || event.type === "pointerover");
  };
  const resize = (event: PointerEvent, column: number): void => {
    const handle = event.currentTarget as HTMLElement;
    const offset = (widths[column] ?? 0) - event.clientX;
    handle.setPointerCapture(event.pointerId);
    handle.onpointermove = ({ clientX }) => setResized((old) => ({ ...old, [column]: Math.max(40, offset + clientX) }));
    handle.onlostpointercapture = () => {
      handle.onpointermove = null;
    };
  };

  const shown = columns.flatMap((column, at) => {
    const [start = 0, end = 0] = [lefts[at], lefts[at + 1]];
    const isVisible = end > viewport.left - COLUMN_PX.max && start < viewport.left + viewport.width + COLUMN_PX.max;
    return isVisible
      ? [
          {
            column,
            at,
            style: { left: `${start}px`, width: `${end - start}px` },
            look: isNumber(column) ? "is-number" : "",
          },
        ]
      : [];
  });
  const indices = visibleRows(viewport, ROW_PX, rows.length);
  const isFocusDrawn = focus && indices.includes(focus.row) && shown.some(({ at }) => at === focus.column);
  const [width, gutterStyle] = [`${lefts.at(-1)}px`, { width: `${gutter}px` }];
  const focused = focus && rows[focus.row]?.[focus.column];
  return (
    <div class="grid-frame">
      <div
        ref={element}
        class="grid"
        role="grid"
        tabIndex={0}
        aria-label={label}
        aria-rowcount={rows.length + 1}
        aria-colcount={columns.length}
        aria-multiselectable
        aria-activedescendant={isFocusDrawn ? id : undefined}
        onKeyDown={onKeyDown}
        onPointerDown={onPointer}
        onPointerOver={onPointer}
      >
        <div class="grid-head" role="row" aria-rowindex={1} style={{ width }}>
          <span class="grid-gutter" aria-hidden="true" style={gutterStyle} />
          {shown.map(({ column, at, style, look }) => (
            <div
              key={at}
              role="columnheader"
              aria-colindex={at + 1}
              class={look}
              style={style}
              title={`${column.name}: ${column.type}`}
            >
              <b>{column.name}</b>
              <small>{shortType(column)}</small>
              <span class="grid-resizer" aria-hidden="true" onPointerDown={(event) => resize(event, at)} />
            </div>
          ))}
        </div>
        <div class="grid-body" role="rowgroup" style={{ width, height: `${rows.length * ROW_PX}px` }}>
          {indices.map((row) => (
            <div key={row} role="row" aria-rowindex={row + 2} style={{ top: `${row * ROW_PX}px` }}>
              <span class="grid-gutter" aria-hidden="true" style={gutterStyle}>
                {row + 1}
              </span>
              {shown.map(({ at, style, look }) => {
                const isFocus = focus?.row === row && focus.column === at;
                return (
                  <div
                    key={at}
                    id={isFocus ? id : undefined}
                    role="gridcell"
                    aria-colindex={at + 1}
                    aria-selected={top <= row && row <= bottom && left <= at && at <= right}
                    class={`${look} ${isFocus ? "is-focus" : ""}`}
                    style={style}
                    data-row={row}
                    data-column={at}
                  >
                    <ValueText value={rows[row]?.[at]} />
                  </div>
                );
              })}
            </div>
          ))}
        </div>
      </div>
      {focus &&
        focused &&
        (focused.length * CHARACTER_PX + 20 > (widths[focus.column] ?? 0) || focused.includes("\n")) && (
          <textarea class="grid-value" aria-label="Whole value" readOnly value={focused} />
        )}
    </div>
  );
}
