// Starts real servers on free ports of loopback, each with a data directory of its own.

import assert from "node:assert/strict";
import { type ChildProcess, spawn } from "node:child_process";
import { once } from "node:events";
import { mkdtempSync, readFileSync, rmSync, writeFileSync } from "node:fs";
import { tmpdir } from "node:os";
import { join } from "node:path";
import { createInterface } from "node:readline";

/** How long anything may take on a loaded machine with a debug build. */
export const TIMEOUT_MS = Number(process.env.CNOSDB_TIMEOUT_MS ?? 90_000);
export const REPOSITORY = process.env.CNOSDB_REPOSITORY;
export const scratch = mkdtempSync(join(tmpdir(), "cnosdb-console-"));

const children = new Set<ChildProcess>();

process.on("exit", () => {
  for (const child of children) child.kill("SIGKILL");
  rmSync(scratch, { recursive: true, force: true, maxRetries: 10 });
});

/** Waits until `read` gives a value that is not false, and returns it. */
export async function until<T>(what: string, read: () => Promise<T> | T): Promise<T> {
  const end = Date.now() + TIMEOUT_MS;
  for (;;) {
    const value = await read();
    if (value) return value;
    assert.ok(Date.now() < end, `timed out: ${what}`);
    await new Promise((resolve) => setTimeout(resolve, 50));
  }
}

export function basic(user: string, password: string) {
  return { Authorization: `Basic ${Buffer.from(`${user}:${password}`).toString("base64")}` };
}

export class Server {
  url = "";
  rpcAddress = "";
  /** What the server printed before it was ready. */
  said = "";
  headers: Record<string, string> = {};
  readonly directory = mkdtempSync(join(scratch, "node-"));
  private child: ChildProcess;

  /** CNOSDB_CONSOLE names a directory to serve in place of the console in the binary. */
  static async start({ settings = "", flags = [], console = process.env.CNOSDB_CONSOLE ?? "on" } = {}) {
    const server = new Server();
    const file = join(server.directory, "settings.toml");
    writeFileSync(file, `${settings}\n[http]\nconsole = ${JSON.stringify(console)}\n`);
    const ports = ["--pg-addr", "127.0.0.1:0", "--http-addr", "127.0.0.1:0"];
    const paths = ["--config", file, "--data-dir", join(server.directory, "data")];
    const env = Object.fromEntries(Object.entries(process.env).filter(([name]) => !name.startsWith("CNOSDB_")));
    server.child = spawn(
      process.env.CNOSDB_SERVER,
      ["run", ...ports, ...paths, "--log", "error,openraft=off", ...flags],
      { env, stdio: ["ignore", "pipe", "inherit"] },
    );
    children.add(server.child);
    for await (const line of createInterface(server.child.stdout)) {
      server.said += `${line}\n`;
      if (line.startsWith("Ready")) break;
    }
    server.child.stdout.resume();
    assert.match(server.said, /^Ready/m);
    server.url = `http://${/^HTTP.*?(127\.0\.0\.1:\d+)/m.exec(server.said)[1]}`;
    server.rpcAddress = /other nodes on (\S+)/.exec(server.said)?.[1];
    return server;
  }

  async kill() {
    if (this.child.exitCode === null && this.child.kill("SIGKILL")) await once(this.child, "exit");
    children.delete(this.child);
  }

  /** Posts a body, and returns the lines of JSON of the answer. */
  async post(path: string, body: string | Buffer, headers = this.headers) {
    const response = await fetch(this.url + path, { method: "POST", body, headers });
    const text = await response.text();
    return {
      status: response.status,
      lines: text
        .split("\n")
        .filter(Boolean)
        .map((line) => JSON.parse(line)),
    };
  }

  /** Runs statements that must succeed, and returns their rows. */
  async sql(text: string, headers = this.headers): Promise<(string | null)[][]> {
    const { status, lines } = await this.post("/api/v1/script", text, headers);
    assert.ok(status === 200 && !lines.some((line) => line.error), `${text}: ${JSON.stringify(lines.at(-1))}`);
    return lines.flatMap((line) => line.rows ?? []);
  }

  /** Returns the statements of the audit log that succeeded. */
  audited(): string[] {
    const lines = readFileSync(join(this.directory, "data", "audit.log"), "utf8")
      .trim()
      .split("\n");
    return lines
      .map((line) => JSON.parse(line))
      .flatMap(({ what, outcome }) => (what && outcome === "ok" ? [what] : []));
  }
}

export async function startCluster(count: number): Promise<Server[]> {
  const secret = join(scratch, "secret");
  writeFileSync(secret, "a secret of more than thirty-two bytes\n");
  const nodes: Server[] = [];
  while (nodes.length < count) {
    const joining = nodes.length > 0 ? ["--join", nodes[0].rpcAddress] : ["--found"];
    nodes.push(
      await Server.start({ flags: ["--rpc-addr", "127.0.0.1:0", "--cluster-secret-file", secret, ...joining] }),
    );
  }
  return nodes;
}

/** Makes the table `air`: three rooms, with a row for each minute of the last hour. */
export const AIR = `CREATE TABLE air (temperature DOUBLE, TAGS(room));
  INSERT INTO air (time, room, temperature)
  SELECT date_trunc('minute', now()) - n * INTERVAL '1 minute', room, base + sin(n / 9.0)
  FROM generate_series(0, 59) AS n, (VALUES ('hall', 18), ('lab', 21), ('office', 23)) AS rooms (room, base)`;

/** Runs until it is stopped. */
export const ENDLESS = "SELECT count(*) FROM generate_series(1, 1000000000000) AS n WHERE n % 7 = 8";
