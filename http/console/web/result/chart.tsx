// The chart of a result, with its legend and the values under the pointer.

import { type Signal, signal, useSignal } from "@preact/signals";
import type { JSX } from "preact";
import { useEffect, useLayoutEffect, useRef, useState } from "preact/hooks";
import uPlot from "uplot";
import type { Result } from "../api/result";
import { counted } from "../text/format";
import { type Bounds, between } from "../time/range";
import { wallTime, zone } from "../time/zone";
import { Button, Empty } from "../ui/parts";
import { type ChartKind, colourOf, plotOptions } from "./plot";
import { type ChartData, chartDataOf, SERIES_MAX } from "./series";

export interface ChartSetup {
  kind: ChartKind;
  /** The labels of the series that are switched off. */
  hidden: string[];
}

interface ChartProps {
  result: Result;
  setup: ChartSetup;
  onSetup: (setup: ChartSetup) => void;
  /** The range that the result was asked for. */
  bounds?: Bounds;
  /** Asks again for another range. Without it, zooming only enlarges what is there. */
  onZoom?: (bounds: Bounds) => void;
}

interface Cursor {
  index: number;
  left: number;
}

const TOOLTIP_SERIES_MAX = 10;

const darkScheme = matchMedia("(prefers-color-scheme: dark)");
const isDark = signal(darkScheme.matches);
darkScheme.addEventListener("change", () => {
  isDark.value = darkScheme.matches;
});

/** Returns the range that a key asks for. */
function boundsAfter(key: string, { from, to }: Bounds): Bounds | undefined {
  const quarters: Record<string, [number, number]> = {
    "+": [1, -1],
    "=": [1, -1],
    "-": [-2, 2],
    ArrowLeft: [-1, -1],
    ArrowRight: [1, 1],
  };
  const [step, quarter] = [quarters[key], (to - from) / 4];
  return step && between(from + step[0] * quarter, to + step[1] * quarter);
}

function Swatch({ index }: { index: number }): JSX.Element {
  return <span class="swatch" style={{ background: colourOf(index, isDark.value) }} />;
}

function Tooltip({
  data,
  cursor,
  hidden,
  inZone,
  width,
}: {
  data: ChartData;
  cursor: Signal<Cursor | undefined>;
  hidden: string[];
  inZone: string;
  width: number;
}): JSX.Element | null {
  const { index = -1, left = 0 } = cursor.value ?? {};
  const time = data.times[index];
  const present = data.series
    .map((series, at) => ({ at, label: series.label, text: series.textAt(index), value: series.values[index] ?? 0 }))
    .filter(({ label, text }) => text !== undefined && !hidden.includes(label))
    .sort((one, other) => other.value - one.value);
  if (time === undefined || present.length === 0) return null;
  const side = left < width / 2 ? { left: `${left + 64}px` } : { right: `${Math.max(0, width - left - 24)}px` };
  return (
    <div class="tooltip" role="tooltip" style={side}>
      <time>{wallTime(time, inZone)}</time>
      {present.slice(0, TOOLTIP_SERIES_MAX).map(({ at, label, text }) => (
        <div key={at}>
          <Swatch index={at} />
          <span>{label}</span>
          <b>{text ?? "NULL"}</b>
        </div>
      ))}
      {present.length > TOOLTIP_SERIES_MAX && <small>and {present.length - TOOLTIP_SERIES_MAX} more</small>}
    </div>
  );
}

function Legend({ data, setup, onSetup }: { data: ChartData } & Pick<ChartProps, "setup" | "onSetup">): JSX.Element {
  const labels = data.series.map(({ label }) => label);
  const toggle = (label: string, isAlone: boolean): void => {
    const others = (of: string[]): string[] => of.filter((other) => other !== label);
    const toggled = setup.hidden.includes(label) ? others(setup.hidden) : [...setup.hidden, label];
    onSetup({ ...setup, hidden: isAlone ? others(labels) : toggled });
  };
  return (
    <fieldset class="legend" aria-label="Series">
      {labels.map((label, at) => (
        <button
          key={at}
          type="button"
          aria-pressed={!setup.hidden.includes(label)}
          title="Click hides it, Shift+click shows only it"
          onClick={(event) => toggle(label, event.shiftKey)}
        >
          <Swatch index={at} />
          {label}
        </button>
      ))}
      {labels.some((label) => setup.hidden.includes(label)) && (
        <Button label="Show all" look="quiet" onClick={() => onSetup({ ...setup, hidden: [] })} />
      )}
    </fieldset>
  );
}

export function Chart({ result, setup, onSetup, bounds: asked, onZoom }: ChartProps): JSX.Element {
  const element = useRef<HTMLDivElement>(null);
  const cursor = useSignal<Cursor | undefined>(undefined);
  const [prepared, setPrepared] = useState<{ data: ChartData; bounds?: Bounds } | undefined>(undefined);
  const [enlarged, setEnlarged] = useState<Bounds | undefined>(undefined);
  const zoom = useRef<(bounds: Bounds) => void>(setEnlarged);
  zoom.current = onZoom ?? setEnlarged;
  useEffect(() => {
    let isCurrent = true;
    void chartDataOf(result).then((data) => {
      if (!isCurrent) return;
      setPrepared({ data, bounds: asked });
      setEnlarged(undefined);
    });
    return () => {
      isCurrent = false;
    };
  }, [result]);

  const [data, bounds] = [prepared?.data, enlarged ?? prepared?.bounds];
  const inZone = data?.isWallTime ? "UTC" : zone.value;
  useLayoutEffect(() => {
    const target = element.current;
    if (!target || !data?.times.length) return;
    const onCursor = (index: number | undefined, left: number): void => {
      cursor.value = index === undefined ? undefined : { index, left };
    };
    const look = {
      ...setup,
      zone: inZone,
      isDark: isDark.peek(),
      bounds,
      onSelect: (selected: Bounds) => zoom.current(selected),
      onCursor,
    };
    const plot = new uPlot(
      plotOptions(data, look, target),
      [data.times, ...data.series.map(({ values }) => values)],
      target,
    );
    const observer = new ResizeObserver(() => {
      const [width, height] = [target.clientWidth, target.clientHeight];
      if (width !== plot.width || height !== plot.height) plot.setSize({ width, height });
    });
    observer.observe(target);
    return () => {
      observer.disconnect();
      plot.destroy();
      cursor.value = undefined;
    };
  }, [data, bounds, setup, inZone, isDark.value]);

  if (!data) return <div class="chart" aria-busy="true" />;
  if (data.times.length === 0) {
    return (
      <Empty icon="chart" title="Nothing to draw">
        <p>{asked ? "There are no rows in this time range." : "The result has no rows with a time."}</p>
      </Empty>
    );
  }
  const shown = bounds ?? between(data.times[0] ?? 0, data.times.at(-1) ?? 0);
  const onKeyDown = (event: KeyboardEvent): void => {
    const wanted = event.ctrlKey || event.metaKey || event.altKey ? undefined : boundsAfter(event.key, shown);
    if (wanted) zoom.current(wanted);
  };
  const description = `Chart of ${counted(data.series.length, "series", "series")} from ${wallTime(shown.from, inZone)} to ${wallTime(shown.to, inZone)}. Plus and minus zoom, the arrow keys move.`;
  return (
    <div class="chart">
      <div class="chart-area">
        <div
          ref={element}
          class="chart-canvas"
          role="img"
          // biome-ignore lint/a11y/noNoninteractiveTabindex: the keys zoom and move the chart
          tabIndex={0}
          aria-label={description}
          onKeyDown={onKeyDown}
        />
        <Tooltip
          data={data}
          cursor={cursor}
          hidden={setup.hidden}
          inZone={inZone}
          width={element.current?.clientWidth ?? 0}
        />
      </div>
      <footer>
        <Legend data={data} setup={setup} onSetup={onSetup} />
        {enlarged && <Button label="Whole range" icon="back" look="quiet" onClick={() => setEnlarged(undefined)} />}
        <span class="muted">{data.isWallTime ? "Times without a zone" : inZone}</span>
      </footer>
      {data.omittedSeries > 0 && (
        <p class="chart-remark">
          Only {SERIES_MAX} series are drawn; {counted(data.omittedSeries, "more is", "more are")} left out.
        </p>
      )}
      {data.hiddenRows > 0 && (
        <p class="chart-remark">
          {counted(data.hiddenRows, "row is", "rows are")} hidden by another with the same time. Select a tag, or
          aggregate.
        </p>
      )}
    </div>
  );
}
