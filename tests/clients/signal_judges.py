"""Makes the trials of random_signals.py: readings, queries, and the answers of PostgreSQL, pandas, NumPy and DuckDB."""

import datetime as dt
import random

import duckdb
import numpy as np
import pandas as pd
import psycopg
import servers

START = dt.datetime(2026, 3, 29, tzinfo=dt.UTC)
SERIES = "PARTITION BY device ORDER BY time"
#: Each has another operator compute the calls beside it: ours, DataFusion's for streams, and that for whole partitions.
NEIGHBOURS = ["row_number()", "nth_value(x, 2)", "cume_dist()"]


def seconds(count):
    return dt.timedelta(seconds=count)


def readings(rng):
    def number():
        return None if rng.random() < 0.2 else rng.choice([5.0, rng.gauss(5, 3), rng.gauss(5, 3)])

    for device, count in ("a", 70), ("b", 40), ("c", 6), ("d", 1):
        for at in sorted(rng.sample(range(600), count)):
            yield START + seconds(at), device, rng.choice(["on", "on", "on", "off", None]), number(), rng.random()


class Trial:
    def __init__(self, seed, postgres):
        self.rng, self.postgres, self.cases = random.Random(seed), postgres, []
        self.rows = list(readings(self.rng))
        self.frame = pd.DataFrame(self.rows, columns=["time", "device", "state", "x", "y"])
        self.series = [one for _, one in self.frame.groupby("device")]
        self.rng.shuffle(self.rows)
        postgres.execute("TRUNCATE t")
        postgres.cursor().executemany("INSERT INTO t VALUES (%s, %s, %s, %s, %s)", self.rows)

    def expect(self, query, wanted, names=None):
        self.cases.append((query, [[None if pd.isna(value) else value for value in row] for row in wanted], names))

    def expect_windows(self, calls, wanted, window=SERIES):
        calls = ", ".join(f"{call} OVER w AS c{at}" for at, call in enumerate([*calls, self.rng.choice(NEIGHBOURS)]))
        self.expect(f"SELECT {calls} FROM t WINDOW w AS ({window}) ORDER BY device, time", wanted)

    def runs_and_sessions(self):
        gap = f"'{self.rng.randrange(20)} seconds'"
        wanted = self.postgres.execute(f"""
            SELECT count(*) FILTER (WHERE first OR changed) OVER w, count(*) FILTER (WHERE first OR paused) OVER w
            FROM (SELECT *, row_number() OVER w = 1 AS first, state IS DISTINCT FROM lag(state) OVER w AS changed,
                         time - lag(time) OVER w > {gap} AS paused FROM t WINDOW w AS ({SERIES})) AS marked
            WINDOW w AS ({SERIES}) ORDER BY device, time""")
        self.expect_windows(["run_number(state)", f"session_number(time, {gap})"], wanted)

    def averages(self):
        alpha, half_life = self.rng.randint(1, 100) / 100, f"{self.rng.randint(1, 60)} seconds"
        by_rows = pd.concat(one.x.ewm(alpha=alpha, adjust=False, ignore_na=True).mean() for one in self.series)
        by_time = pd.concat(one.x.ewm(halflife=half_life, times=one.time).mean() for one in self.series)
        self.expect_windows([f"ema(x, {alpha})", f"ema(time, x, '{half_life}')"], zip(by_rows, by_time, strict=True))

    def scores(self):
        def judged(value, frame):
            frame = frame[~np.isnan(frame)]
            if not frame.size:
                return None, None
            center = np.median(frame)
            with np.errstate(all="ignore"):
                robust = (value - center) / np.median(abs(frame - center)) / 1.482602218505602
            return (value - frame.mean()) / frame.std() if frame.std() else None, robust

        back = self.rng.randint(2, 12)
        frames = {
            "PARTITION BY device": lambda x, at: x,
            SERIES: lambda x, at: x[: at + 1],
            f"{SERIES} ROWS BETWEEN {back} PRECEDING AND 1 PRECEDING": lambda x, at: x[max(at - back, 0) : at],
            f"{SERIES} ROWS BETWEEN 99 PRECEDING AND 99 FOLLOWING EXCLUDE CURRENT ROW": np.delete,
        }
        for window, frame in frames.items():
            columns = [one.x.to_numpy() for one in self.series]
            wanted = [judged(value, frame(x, at)) for x in columns for at, value in enumerate(x)]
            self.expect_windows(["zscore(x)", "mad_score(x)"], wanted, window)

    def tolerances(self):
        left = self.frame.sort_values("time")
        for op in ">=", ">", "<=", "<":
            most, keys = self.rng.randint(1, 15), self.rng.choice(["USING (device)", "ON l.device = r.device"])
            how = {"direction": "backward" if ">" in op else "forward", "allow_exact_matches": "=" in op}
            joined = pd.merge_asof(left, left[left.state == "on"], "time", by="device", tolerance=seconds(most), **how)
            self.expect(
                f"""SELECT r.y FROM t l ASOF JOIN (SELECT * FROM t WHERE state = 'on') r
                    MATCH_CONDITION (l.time {op} r.time) {keys} TOLERANCE '{most} seconds' ORDER BY l.device, l.time""",
                zip(joined.sort_values(["device", "time"]).y_y),
            )

    def lookbacks(self):
        """The range may cut a window, whose parts then count separately."""
        start, reach = START + seconds(self.rng.randrange(100, 400)), seconds(self.rng.randrange(200))
        end, wanted = start + seconds(self.rng.randrange(20, 100)), []
        slots = pd.date_range(pd.Timestamp(start).floor("10s"), end, freq="10s", inclusive="left")
        for one in self.series:
            ranges = (start - reach, start), (start, end), (end, end + reach)
            parts = [one[one.time.between(*ends, inclusive="left")] for ends in ranges]
            if parts[0].empty and parts[1].empty:
                continue
            before, own, after = (part.x.groupby(part.time.dt.floor("10s")).mean() for part in parts)
            own = own.reindex(slots)
            whole = pd.concat([before, own, after])
            at = pd.Series([time.timestamp() for time in whole.index], whole.index)
            known = at.where(whole.notna())
            share = ((at - known.ffill()) / (known.bfill() - known.ffill())).fillna(0)
            line = whole.ffill() + share * (whole.bfill() - whole.ffill())
            held, line = (filled.iloc[len(before) :][: len(own)] for filled in (whole.ffill(), line))
            wanted += zip(slots, own, own.ffill(), held, line, strict=True)
        back = f"lookback => '{reach}'"
        self.expect(
            f"""SELECT date_bin_gapfill('10 seconds', time) AS slot, avg(x), locf(avg(x)) AS plain,
                       locf(avg(x), {back}), interpolate(avg(x), {back})
                FROM t WHERE time >= '{start}' AND time < '{end}' GROUP BY device, slot ORDER BY device, slot""",
            wanted,
        )

    def pivots(self):
        judge = duckdb.connect(config={"threads": 1})
        judge.register("t", self.frame.astype({"device": object, "state": object}))
        for columns, clause, order in [
            ("device, state, x", "PIVOT (avg(x) FOR device IN ('a', 'c' AS third, 'none'))", "1"),
            ("device, state, x", "PIVOT (max(x) AS top, count(*) AS n FOR state IN ('on', 'off', NULL))", "1"),
            ("device, state, x", "PIVOT (sum(x) FOR (device, state) IN (('a', 'on'), ('b', 'off')))", "1"),
            ("device, x, y", "UNPIVOT (amount FOR kind IN (x, y AS other))", "1, 2, 3"),
            ("device, x, y", "UNPIVOT INCLUDE NULLS (amount FOR kind IN (x, y))", "1, 2, 3"),
        ]:
            query = f"SELECT * FROM (SELECT {columns} FROM t) AS s {clause} AS p ORDER BY {order}"
            self.expect(query, judge.execute(query).fetchall(), [column[0] for column in judge.description])

    def crosstabs(self):
        for call in [
            "'SELECT state, device, x FROM t ORDER BY time, device'",
            "'SELECT device, y, state, x FROM t ORDER BY time, device', $$VALUES ('on'), ('off')$$",
        ]:
            query = f"SELECT * FROM crosstab({call}) AS c (name text, a float8, b float8, c float8)"
            self.expect(query, self.postgres.execute(query))


def trials(count):
    """Yields the rows and the cases of each seed."""
    with servers.postgres() as url, psycopg.connect(url, autocommit=True) as postgres:
        postgres.execute("CREATE EXTENSION tablefunc")
        postgres.execute("CREATE TABLE t (time timestamptz, device text, state text, x float8, y float8)")
        for seed in range(count):
            trial = Trial(seed, postgres)
            trial.runs_and_sessions()
            trial.averages()
            trial.scores()
            trial.tolerances()
            trial.lookbacks()
            trial.lookbacks()
            trial.pivots()
            trial.crosstabs()
            yield trial.rows, trial.cases
