// The icons: strokes on a grid of 16 by 16.

import type { JSX } from "preact";

const PATHS = {
  activity: "M1.5 8h3l2-5 3 10 2-5h3",
  alert: "M8 2 1.5 13.5h13zM8 6.5v3M8 11.5v.01",
  archive: "M2 3h12v3H2zM3 6v7h10V6M6.5 8.5h3",
  back: "M6 3 2.5 6.5 6 10M3 6.5h6.5a3.5 3.5 0 0 1 0 7H7",
  chart: "M2 2v12h12M4.5 10l3-4 2 2.5 4-5",
  check: "m3 8.5 3.5 3.5L13 4.5",
  chevron: "m6 4 4 4-4 4",
  clock: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M8 5v3l2 1.5",
  close: "m4 4 8 8M12 4l-8 8",
  code: "m5.5 4.5-3.5 3.5 3.5 3.5M10.5 4.5 14 8l-3.5 3.5",
  copy: "M6 6h7.5v7.5H6zM3.5 10h-1V2.5H10v1",
  database: "M3 4c0-2.7 10-2.7 10 0s-10 2.7-10 0v8c0 2.7 10 2.7 10 0V4M3 8c0 2.7 10 2.7 10 0",
  download: "M8 2v8M4.5 7 8 10.5 11.5 7M2.5 13.5h11",
  file: "M4 1.5h5l3.5 3.5v9.5H4zM9 1.5V5h3.5",
  info: "M8 2a6 6 0 1 0 0 12A6 6 0 0 0 8 2M8 7.5V11M8 5.2v.01",
  link: "M7 9l2-2M6.5 5l1.5-1.5a3.2 3.2 0 0 1 4.5 4.5L11 9.5M9.5 11 8 12.5A3.2 3.2 0 0 1 3.5 8L5 6.5",
  nodes: "M2.5 2.5h11v4.5h-11zM2.5 9h11v4.5h-11zM5 4.75v.01M5 11.25v.01",
  number: "M6.5 2.5l-1.5 11M11 2.5l-1.5 11M3 6h10.5M2.5 10H13",
  pin: "M5.5 2h5M6.5 2v4L4 9.5h8L9.5 6V2M8 9.5V14",
  play: "M4.5 2.5v11l9-5.5z",
  plug: "M6 1.5V5M10 1.5V5M4 5h8v2.5a4 4 0 0 1-8 0zM8 11.5v3",
  plus: "M8 3v10M3 8h10",
  refresh: "M13.5 8a5.5 5.5 0 1 1-1.8-4.1M12.5 1.5v3h-3",
  save: "M4 2h8v12l-4-3-4 3z",
  sidebar: "M2 3h12v10H2zM6 3v10",
  stop: "M4 4h8v8H4z",
  table: "M2 3h12v10H2zM2 6.5h12M6 6.5V13",
  tag: "M2 2h5.5L14 8.5 8.5 14 2 7.5zM5 5v.01",
  text: "M3 5V3.5h10V5M8 3.5V13M6 13h4",
  trash: "M2.5 4h11M6 4V2h4v2M4 4l.5 10h7L12 4",
  upload: "M8 10.5v-8M4.5 5.5 8 2l3.5 3.5M2.5 13.5h11",
  user: "M8 2a3 3 0 1 0 0 6 3 3 0 0 0 0-6M2.5 14c.5-5 10.5-5 11 0",
  view: "M1.5 8c3-6 10-6 13 0-3 6-10 6-13 0M8 6.5a1.5 1.5 0 1 0 0 3 1.5 1.5 0 0 0 0-3",
};

export type IconName = keyof typeof PATHS;

export function Icon({ name }: { name: IconName }): JSX.Element {
  return (
    <svg class={`icon icon-${name}`} viewBox="0 0 16 16" aria-hidden="true">
      <path d={PATHS[name]} />
    </svg>
  );
}
