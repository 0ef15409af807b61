// The options by which a file is read, in words. docs/load/files.md describes them by their names.

import type { JSX } from "preact";
import { zone } from "../time/zone";
import { Labelled, Select } from "../ui/parts";

export type Options = Record<string, string>;

/** The label of each option, and the words for its values. Without those, a value is typed. */
const OPTIONS: Record<string, [string, Options?]> = {
  type: ["Format", { csv: "CSV", tsv: "TSV", json: "JSON", parquet: "Parquet", avro: "Avro", xlsx: "Excel" }],
  delimiter: ["Between fields", { ",": "comma", ";": "semicolon", "\\t": "tab", "|": "bar", " ": "spaces" }],
  header: ["Header", { true: "present", false: "none" }],
  skip: ["Lines to skip"],
  footer: ["Last lines to skip"],
  unpivot: ["A column for each period", { true: "make rows", false: "keep columns" }],
  encoding: ["Encoding", { UTF8: "UTF-8", WIN1252: "Windows-1252", LATIN1: "Latin-1", LATIN9: "Latin-9" }],
  decimal_separator: ["Decimal separator", { ".": "point", ",": "comma" }],
  thousands: ["Between thousands", { ",": "comma", ".": "point", "'": "apostrophe", " ": "space" }],
  null: ["Text for NULL"],
  units: ["Convert to the units"],
  dateformat: ["Date format", { DMY: "day first", MDY: "month first", YMD: "year first", excel: "Excel's numbers" }],
  timestampformat: ["Timestamp format"],
  precision: ["Precision of times", { s: "seconds", ms: "milliseconds", us: "microseconds", ns: "nanoseconds" }],
  zone: ["Time zone of the file"],
  sheet: ["Sheet of the workbook"],
  rows: ["JSON key of the rows"],
  constants: ["Constant tags"],
  file_pattern: ["Pattern of file names"],
};
const EXAMPLES: Options = {
  null: "-9999",
  units: "kW",
  timestampformat: "%d.%m.%Y %H:%M",
  zone: "Europe/Berlin",
  constants: "site=north",
  file_pattern: "logger_{}_",
};

export function ReadingOptions({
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
  const inEffect = Object.entries(OPTIONS).flatMap(([option, [label, words]]) => {
    const value = options[option] ?? detected[option];
    return value === undefined ? [] : [`${label}: ${words?.[value] ?? value}`];
  });
  if (!options.zone) inEffect.push(`Times that name no zone: ${zone.value}`);
  return (
    <details class="card options" open={isDoubtful || Object.keys(options).length > 0 || undefined}>
      <summary>
        <b>How the file is read</b>
        <span class="muted">{inEffect.join(" · ")}</span>
      </summary>
      <div class="fields">
        {Object.entries(OPTIONS).map(([option, [label, words]]) => (
          <Labelled key={option} label={label}>
            {(id) =>
              words ? (
                <Select
                  id={id}
                  label={label}
                  value={options[option] ?? ""}
                  choices={[["", "detect"], ...Object.entries(words)]}
                  onChange={(value) => set(option, value)}
                />
              ) : (
                <input
                  id={id}
                  defaultValue={options[option] ?? ""}
                  placeholder={EXAMPLES[option] && `e.g. ${EXAMPLES[option]}`}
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
