// Sends a file, or its start, to `/api/v1/import`. It uses XMLHttpRequest, because `fetch` does not report how much of
// a body is sent.

import { commonHeaders, cutOff, failureOf, type Parameters, refusedWith, unanswered, urlOf } from "../api/request";
import type { Answer, Row } from "../api/result";
import { type AnswerLine, AnswerReader } from "../api/script";
import { zone } from "../time/zone";

export interface FileColumn {
  /** Its name in the file. */
  source: string;
  /** Its name in options. */
  id: string;
  name: string;
  comment?: string | null;
  type: string;
  role: "time" | "tag" | "field" | "skip";
}

export interface Preview {
  columns: FileColumn[];
  rows: Row[];
  examined_rows: number;
  reason: string;
  detected: Record<string, string>;
  doubts: string[];
  notices: string[];
  has_key: boolean;
}

export interface Progress {
  phase: "sending" | "loading";
  /** From 0 to 1. */
  share: number;
  rows?: number;
  waitsForBuckets?: boolean;
}

export interface UploadAnswer extends Answer {
  preview?: Preview;
  /** Whether the server got all of the file. Before that, it stores nothing. */
  wasSent: boolean;
}

interface UploadLine extends AnswerLine {
  preview?: Preview;
  progress?: { rows: number; bytes: number; bytes_total: number; waits_for_buckets: boolean };
}

const SAMPLE_BYTES = 1 << 20;
const [LINE_FEED, QUOTE] = [10, 34];

/** Returns the whole lines within the first MiB of a text file, and any other file as it is. */
export async function sampleOf(file: File): Promise<Blob> {
  if (file.size <= SAMPLE_BYTES || !/\.(csv|tsv|txt|dat|log|lp|json|ndjson|jsonl)$/i.test(file.name)) return file;
  const start = new Uint8Array(await file.slice(0, SAMPLE_BYTES).arrayBuffer());
  const text = new TextDecoder().decode(start.subarray(0, 4096));
  const isJson = /json/i.test(file.name.split(".").at(-1) ?? "");
  // UTF-16, and JSON whose lines are not whole objects, cannot be cut.
  if (text.includes("\0") || (isJson && !/^\s*\{.*\}\s*\n/.test(text))) return file;
  let [end, isQuoted] = [0, false];
  for (let at = 0; at < start.length; at++) {
    if (start[at] === QUOTE && !isJson) isQuoted = !isQuoted;
    if (start[at] === LINE_FEED && !isQuoted) end = at + 1;
  }
  return end > SAMPLE_BYTES / 2 ? file.slice(0, end) : file;
}

export function upload(
  body: Blob,
  parameters: Parameters,
  signal: AbortSignal,
  report?: (progress: Progress) => void,
): Promise<UploadAnswer> {
  const [request, reader, headers] = [new XMLHttpRequest(), new AnswerReader(), commonHeaders()];
  const answer: UploadAnswer = Object.assign(reader.answer, { wasSent: false });
  let consumed = 0;
  const readLines = (): void => {
    const end = request.status === 200 ? request.responseText.lastIndexOf("\n") + 1 : 0;
    for (const text of request.responseText.slice(consumed, end).split("\n").filter(Boolean)) {
      const { preview, progress, ...line }: UploadLine = JSON.parse(text);
      answer.preview ??= preview;
      reader.add(line);
      if (progress)
        report?.({
          phase: "loading",
          share: progress.bytes / (progress.bytes_total || 1),
          rows: progress.rows,
          waitsForBuckets: progress.waits_for_buckets,
        });
    }
    consumed = end;
  };
  request.upload.onprogress = ({ loaded, total }) => report?.({ phase: "sending", share: loaded / (total || 1) });
  request.upload.onload = () => {
    answer.wasSent = true;
    report?.({ phase: "loading", share: 0 });
  };
  request.onprogress = readLines;
  return new Promise((resolve) => {
    request.onloadend = () => {
      answer.wasSent ||= request.status === 200;
      readLines();
      if (signal.aborted) answer.failure = failureOf(signal.reason);
      else if (request.status === 0) answer.failure = unanswered();
      else if (request.status !== 200)
        answer.failure = refusedWith(request.status, request.responseText, headers.Authorization);
      else if (!answer.preview && !reader.isComplete()) answer.failure = cutOff();
      resolve(answer);
    };
    request.open("POST", urlOf("api/v1/import", { timezone: zone.peek(), ...parameters }));
    for (const [header, value] of Object.entries(headers)) request.setRequestHeader(header, value);
    signal.addEventListener("abort", () => request.abort());
    request.send(body);
    if (signal.aborted) request.abort();
  });
}
