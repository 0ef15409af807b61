// Chooses a time range: the time until now, or two wall times of the console's zone.

import type { JSX } from "preact";
import { useState } from "preact/hooks";
import { Button, Labelled, Popover } from "../ui/parts";
import { between, boundsOf, PRESETS, rangeText, type TimeRange } from "./range";
import { instantOf, wallTime, zone } from "./zone";

interface RangeProps {
  range: TimeRange;
  onChange: (range: TimeRange) => void;
}

export const REFRESH_CHOICES: [string, string][] = [
  ["0", "No refresh"],
  ["1000", "Every second"],
  ["5000", "Every 5 s"],
  ["30000", "Every 30 s"],
  ["300000", "Every 5 min"],
];

function RangeForm({ range, onChange }: RangeProps): JSX.Element {
  const bounds = boundsOf(range, Math.floor(Date.now() / 1000) * 1000);
  const [from, setFrom] = useState(wallTime(bounds.from, zone.value));
  const [to, setTo] = useState(wallTime(bounds.to, zone.value));
  const [start, end] = [instantOf(from.trim(), zone.value), instantOf(to.trim(), zone.value)];
  const submit = (event: Event): void => {
    event.preventDefault();
    onChange(between(start, end));
  };
  return (
    <div class="range-picker">
      <div class="menu">
        {PRESETS.map(([label, lastMs]) => (
          <Button key={label} label={`Last ${label}`} look="quiet" onClick={() => onChange({ lastMs })} />
        ))}
      </div>
      <form onSubmit={submit}>
        <Labelled label="From">
          {(id) => <input id={id} value={from} onInput={(event) => setFrom(event.currentTarget.value)} />}
        </Labelled>
        <Labelled
          label="To"
          help={start < end ? `Times are in ${zone.value}.` : "Write 2026-01-31 08:00, the earlier time first."}
        >
          {(id) => <input id={id} value={to} onInput={(event) => setTo(event.currentTarget.value)} />}
        </Labelled>
        <Button label="Apply" look="primary" isDisabled={!(start < end)} />
      </form>
    </div>
  );
}

export function RangePicker({ range, onChange }: RangeProps): JSX.Element {
  return (
    <Popover label="Time range" icon="clock" text={rangeText(range, zone.value)}>
      {(close) => (
        <RangeForm
          range={range}
          onChange={(chosen) => {
            close();
            onChange(chosen);
          }}
        />
      )}
    </Popover>
  );
}
