"""Forecasts of random series agree with statsforecast's, and their intervals hold most of what came next.

    forecasts.py CNOSDB_BINARY [SEEDS]

It needs `pip install statsforecast`, so CI does not run it. Both sides search for a model, and may end at different
ones. Differences are therefore measured in half widths of the judge's interval.
"""

import sys

import numpy as np
import psycopg
import servers
from statsforecast.models import MSTL, AutoETS

HORIZON = 12
QUERY = """SELECT value, lower, upper FROM unnest((SELECT forecast(n, x, %s, %s)
           FROM unnest(%s::float8[]) WITH ORDINALITY AS history (x, n))) ORDER BY time"""


def compare(db, seed):
    """Returns the greatest difference, the ratio of the widths, and for each side its coverage and its error."""
    rng, season = np.random.default_rng(seed), [1, 1, 7, 24][seed % 4]
    steps = np.arange(rng.integers(120, 400))
    series = rng.choice([0, 100]) + rng.choice([0, 0.2]) * steps + 5 * np.sin(2 * np.pi * steps / season)
    series += rng.normal(size=steps.size) + rng.choice([0, 0.5]) * rng.normal(size=steps.size).cumsum()
    history, future = series[:-HORIZON], series[-HORIZON:]
    judged = (MSTL(season) if season > 1 else AutoETS(model="ZZN")).forecast(history, HORIZON, level=[95])
    wanted = np.array([judged[name] for name in ("mean", "lo-95", "hi-95")])
    found = np.array(db.execute(QUERY, [HORIZON, season, history.tolist()]).fetchall()).T
    width = wanted[2] - wanted[1]
    return [
        (2 * abs(found - wanted) / width).max(),
        ((found[2] - found[1]) / width).mean(),
        *(((low <= future) & (future <= high)).mean() for _, low, high in (found, wanted)),
        *(abs(value - future).mean() for value, _, _ in (found, wanted)),
    ]


def main(binary, seeds="100"):
    with servers.cnosdb(binary) as url, psycopg.connect(url, autocommit=True) as db:
        results = np.array([compare(db, seed) for seed in range(int(seeds))])
    median, most, worst = np.quantile(results[:, 0], [0.5, 0.9, 1])
    width, covered, judge_covered, error, judge_error = results[:, 1:].mean(axis=0)
    print(f"difference: median {median:.3f}, 90 % below {most:.3f}, worst {worst:.3f}; width {width:.3f} of the judge's")
    print(f"coverage {covered:.3f} (judge {judge_covered:.3f}), error {error:.3f} (judge {judge_error:.3f})")
    assert median < 0.05 and most < 0.25 and covered > judge_covered - 0.02 and error < 1.05 * judge_error
    print("ok")


if __name__ == "__main__":
    main(*sys.argv[1:])
