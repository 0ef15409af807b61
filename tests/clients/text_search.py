"""Full-text search of random documents and queries, beside PostgreSQL. further_types.py runs it."""

import random

STEMS = "gener commun rel hop hopp agre fe ski dy cr sa rat t sens luxuri conflat siz geolog control proce inn na\u00efv yell a"
SUFFIXES = """s es ies ied sses us ed eed ing ly y e l ational tion ency izer ator alism ality ful ness ous ive ibility
    less icate ical ative ance er able ant ement ion"""
PIECES = "ab Cats x e 1 20 org \u00c4h \u65e5 e\u0301 the . . . - - _ / / @ : + ~ & ; # < > ' , .. http:// <b> </b> &lt; <!-- --> <style> </style>"
WORDS = "pump pumps valve valves leak boiler the of a 42 pressure, high. low-pressure <i>oil</i> tank room filter"
COMPUTED = [
    "to_tsvector('english', noise)",
    "to_tsvector('simple', noise)",
    "to_tsvector('english', inflected)",
    "websearch_to_tsquery('english', typed)",
    "plainto_tsquery('english', noise)",
    "phraseto_tsquery('english', prose)",
    "written::tsquery",
    "q",
    "v @@ q",
    "strip(v) @@ q",
    "ts_rank(v, q, k % 64)",
    "ts_rank('{0.3,0.1,-1,0.9}', strip(v), q)",
    "ts_rank_cd(v, q, k % 64)",
    "ts_headline('english', prose, q)",
    "ts_headline('english', prose, q, options)",
    "ts_headline('english', noise, 'cat | ab', 'HighlightAll=true')",
]


def query(rng, depth):
    if depth == 0 or rng.random() < 0.2:
        return rng.choice(["pump", "valves", "leak:A", "the", "p:*", "oil", "low-pressure", "tank:*BD"])
    if rng.random() < 0.15:
        return f"!{query(rng, depth - 1)}"
    pair = f"{query(rng, depth - 1)} {rng.choice(['&', '&', '|', '|', '<->', '<2>', '<0>'])} {query(rng, depth - 1)}"
    return rng.choice([pair, f"({pair})"])


def row(seed):
    rng = random.Random(seed)
    return (
        seed,
        "".join(rng.choices([*PIECES.split(), *[" "] * 4, '<a href="x">'], k=24)),
        " ".join(stem + "".join(rng.choices(SUFFIXES.split(), k=rng.randrange(3))) for stem in rng.sample(STEMS.split(), 12)),
        " ".join(rng.choices(WORDS.split(), k=rng.randrange(60))),
        "".join(rng.choices(["pump", "leaks", "the", " or ", "OR", "-", '"', "(", ":", " ", " ", " "], k=10)),
        query(rng, 3),
        f"MinWords={rng.randrange(1, 4)}, MaxWords={rng.randrange(4, 12)}, MaxFragments={rng.choice([0, 0, 1, 3])}, StartSel=\"[ \"",
    )


def random_searches_give_the_answers_of_postgresql(db, judge, count=300):
    rows = [row(seed) for seed in range(count)]

    def answers(one):
        one.execute("CREATE TEMP TABLE drawn (k int, noise text, inflected text, prose text, typed text, written text, options text)")
        with one.cursor().copy("COPY drawn FROM STDIN") as copy:
            for own in rows:
                copy.write_row(own)
        vector = "setweight(to_tsvector('english', left(prose, 30)), 'A') || to_tsvector('english', prose)"
        source = f"SELECT *, {vector} AS v, to_tsquery('english', written) AS q FROM drawn"
        return one.execute(f"SELECT {', '.join(COMPUTED)} FROM ({source}) AS t ORDER BY k").fetchall()

    wrong = {
        name: f"{name} of {own}:\n  {ours}, not\n  {theirs}"
        for own, found, expected in zip(rows, answers(db), answers(judge), strict=True)
        for name, ours, theirs in zip(COMPUTED, found, expected, strict=True)
        if ours != theirs
    }
    assert not wrong, "\n".join(wrong.values())
