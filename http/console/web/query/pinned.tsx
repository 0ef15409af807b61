// The page of pinned charts. Each runs its query read-only.

import { signal } from "@preact/signals";
import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { ROWS_MAX } from "../api/result";
import { lastResult } from "../api/script";
import { load, store } from "../app/storage";
import { languageOf, runInRange } from "../languages/all";
import { Chart, type ChartSetup } from "../result/chart";
import { isChartable } from "../result/series";
import { boundsOf, rangeText, type TimeRange } from "../time/range";
import { REFRESH_CHOICES } from "../time/range_picker";
import { zone } from "../time/zone";
import { useLoaded } from "../ui/hooks";
import { Button, Card, Empty, FailureNote, Page, Select } from "../ui/parts";
import { pinnedCharts, type SavedQuery } from "./library";
import { runTab } from "./runs";
import { openQuery } from "./tabs";

const refreshMs = signal(load("pinned-refresh", 30_000));

interface ChartCardProps {
  query: Omit<SavedQuery, "id">;
  everyMs?: number;
  onSetup?: (chart: ChartSetup) => void;
  onRemove?: () => void;
}

/** A chart that runs its own query. */
export function ChartCard({ query, everyMs, onSetup, onRemove }: ChartCardProps): JSX.Element {
  const { title, text, database } = query;
  const [zoomed, setZoomed] = useState<TimeRange | undefined>(undefined);
  const [chart, setChart] = useState(query.chart);
  const range = zoomed ?? query.range;
  const { value, failure } = useLoaded(
    JSON.stringify([text, database, range]),
    async (signal) => {
      const bounds = boundsOf(range);
      const options = { database, bounds, rowsMax: ROWS_MAX, isReadOnly: true, signal };
      const answer = await runInRange(languageOf(query.language), text, options);
      return {
        result: answer.results.findLast(isChartable) ?? lastResult(answer),
        bounds: answer.usesRange ? bounds : undefined,
      };
    },
    everyMs,
  );
  const edit = (): void => void runTab(openQuery({ ...query, range, chart, rowsMax: ROWS_MAX, view: "Chart" }).id);
  const changeSetup = (changed: ChartSetup): void => {
    setChart(changed);
    onSetup?.(changed);
  };
  const actions = (
    <>
      {zoomed && <Button label="Undo zoom" icon="back" look="quiet" onClick={() => setZoomed(undefined)} />}
      <Button label="Edit query" description={`Edit query of ${title}`} icon="code" look="quiet" onClick={edit} />
      {onRemove && <Button label={`Unpin ${title}`} icon="close" look="icon" onClick={onRemove} />}
    </>
  );
  return (
    <Card title={title} subtitle={value?.bounds && rangeText(range, zone.value)} actions={actions}>
      <div class="chart-box">
        <FailureNote failure={failure} />
        {value && !isChartable(value.result) && <Empty icon="chart" title="Nothing to draw" />}
        {value && isChartable(value.result) && (
          <Chart
            result={value.result}
            setup={chart}
            onSetup={changeSetup}
            bounds={value.bounds}
            onZoom={value.bounds && setZoomed}
          />
        )}
        {value?.result.isTruncated && <p class="chart-remark">There are more rows than are drawn.</p>}
      </div>
    </Card>
  );
}

export function PinnedScreen(): JSX.Element {
  const charts = pinnedCharts.items.value;
  const chooseRefresh = (ms: string): void => {
    refreshMs.value = Number(ms);
    store("pinned-refresh", refreshMs.value);
  };
  const refresh = (
    <Select label="Refresh" value={String(refreshMs.value)} choices={REFRESH_CHOICES} onChange={chooseRefresh} />
  );
  return (
    <Page
      title="Pinned charts"
      subtitle="They stay in this browser, and their queries can only read."
      actions={charts.length > 0 && refresh}
    >
      {charts.length === 0 && (
        <Empty icon="pin" title="Nothing is pinned">
          <p>Run a query that draws a chart, and press the pin above it.</p>
        </Empty>
      )}
      <div class="columns">
        {charts.map((query) => (
          <ChartCard
            key={query.id}
            query={query}
            everyMs={refreshMs.value}
            onSetup={(chart) =>
              pinnedCharts.change((all) => all.map((one) => (one.id === query.id ? { ...one, chart } : one)))
            }
            onRemove={() => pinnedCharts.change((all) => all.filter(({ id }) => id !== query.id))}
          />
        ))}
      </div>
    </Page>
  );
}
