// Says what is wrong with a cluster, from the rows of SHOW NODES, SHOW VNODES and cluster_schema.problems.

import type { NamedRow } from "../api/result";
import { bytes, counted } from "../text/format";

const DISK_FREE_BYTES_MIN = 1 << 30;

export function isDown({ state }: NamedRow): boolean {
  return state === "silent" || state === "unknown";
}

/** Returns a row for each replica set. Its replica on a node is in the column `node N`. */
export function replicaSets(vnodes: NamedRow[], nodes: NamedRow[]): NamedRow[] {
  const down = new Set(nodes.filter(isDown).map(({ node_id }) => node_id));
  const sets = new Map<string, { row: NamedRow; voters: number; up: number }>();
  for (const { replica_id = "", database = "", node_id, state, role } of vnodes) {
    const set = sets.get(replica_id) ?? { row: { replica_id, database }, voters: 0, up: 0 };
    sets.set(replica_id, set);
    set.row[`node ${node_id}`] = down.has(node_id) ? "down" : state === "joined" ? role || "idle" : (state ?? "");
    if (state === "joined") set.voters += 1;
    if (state === "joined" && !down.has(node_id)) set.up += 1;
  }
  const rows = [...sets.values()].map(({ row, voters, up }) => ({
    ...row,
    health: up * 2 <= voters ? "no majority" : up < voters ? "degraded" : "whole",
  }));
  return ["no majority", "degraded", "whole"].flatMap((health) => rows.filter((row) => row.health === health));
}

/** Returns a sentence for each problem, the gravest first. */
export function problemsOf(nodes: NamedRow[], sets: NamedRow[], listed: NamedRow[]): string[] {
  if (nodes.every(({ state }) => state === "unknown"))
    return ["The catalog has no leader: most of its nodes do not answer."];
  const problems = nodes.filter(isDown).map(({ node_id }) => `Node ${node_id} does not answer.`);
  const count = (health: string): number => sets.filter((set) => set.health === health).length;
  if (count("no majority") > 0)
    problems.push(
      `${counted(count("no majority"), "replica set has", "replica sets have")} no majority, and cannot be read or written.`,
    );
  if (count("degraded") > 0)
    problems.push(`${counted(count("degraded"), "replica set works", "replica sets work")} with a replica missing.`);
  for (const { node_id, disk_free_bytes, clock, roles } of nodes.filter((node) => !isDown(node))) {
    const free = Number(disk_free_bytes);
    if (roles?.includes("data") && free > 0 && free < DISK_FREE_BYTES_MIN)
      problems.push(`Node ${node_id} has only ${bytes(free)} of free disk.`);
    if (clock && clock !== "ok") problems.push(`The clock of node ${node_id} is ${clock}.`);
  }
  const others = listed.filter(({ kind }) => kind !== "node" || problems.length === 0).length;
  return others > 0 ? [...problems, `${counted(listed.length, "problem is", "problems are")} listed below.`] : problems;
}
