"""Plays TimescaleDB's regression files on it and on CnosDB in PostgreSQL mode, and compares each statement.

A file runs on the judge, then on CnosDB, and then on the judge without the statements that CnosDB has refused.
CnosDB rolls back those that the judge has refused, so both keep the same state. docs/contribute/long-runs.md has the rules.
"""

import argparse
import collections
import contextlib
import dataclasses
import hashlib
import pathlib
import pickle
import re
import tempfile

import node
import psycopg
from psql_scripts import Command, arguments_of, commands_of, filled
from psycopg.pq import DiagnosticField, ExecStatus, TransactionStatus

FILES = {
    "test/sql": """agg_bookends alter chunk_utils constraint copy create_hypertable create_table_with ddl ddl_errors delete
        drop_hypertable drop_rename_hypertable generated_as_identity histogram_test index information_views insert
        insert_returning insert_single lateral size_utils sql_query timestamp triggers truncate update upsert""",
    "tsl/test/sql": """bgw_job_ddl cagg cagg_ddl cagg_drop_chunks cagg_errors cagg_joins cagg_multi cagg_policy cagg_usage
        chunk_utils_compression columnstore_aliases compression_conflicts compression_errors compression_fks
        compression_settings hypertable_generalization policy_generalization size_utils_tsl""",
    "tsl/test/shared/sql": "gapfill gapfill_bug",
}
LEFT_OUT = {
    "internals": r"_timescaledb_|timescaledb_experimental|_hyper_\d|\btest\.\w+\(|\bts_\w+\(|mock|debug_|\b(ctid|xmin|tableoid)\b",
    "PostgreSQL's catalog": r"\bpg_(?!typeof|catalog\.|temp)\w+|\binformation_schema\.",
    "plans and maintenance": r"^(explain|vacuum|analy[sz]e|reindex|cluster|checkpoint|load)\b",
    "the server and its files": r"^\w+\s+(database|system|extension)\b|tablespace|'port'|^copy\b.*\b(from|to)\s+(program|')",
}
ROWS_MAX = 12_000
DATABASE = "timescale_regression"
ROLES = {"SUPERUSER": "super_user", "DEFAULT_PERM_USER": "default_perm_user", "DEFAULT_PERM_USER_2": "default_perm_user_2", "1": "test_role_1"}
VARIABLES = {"TEST_DBNAME": DATABASE, "TEST_OUTPUT_DIR": "", "ON_ERROR_STOP": "1"} | {f"ROLE_{key}": name for key, name in ROLES.items()}
# Of the tables that the shared files have in common, those of gap filling read only these.
SHARED_TABLES = re.compile(r"(CREATE TABLE |INSERT INTO |SELECT create_hypertable\(')(metrics_int|metrics_tstz|devices|sensors)\b")
CONTROL = re.compile(r"(?i)(begin|start|commit|end|abort|rollback|savepoint|release|set\s+transaction)\b")
# The columns whose first number is an id or a size.
NUMBERED = re.compile(r"(?i)(table|table_u|dimension|job)_?m?id|_nid$|_job$|^add_|^create_hypertable|application_name|_bytes$|_size$")
OUTCOMES = ["equal", "both refuse", "refused", "accepted", "notice", "current", "explained", "silent"]
# Differences without a notice of their own statement, by their lines in version 2.28.3. None counts as the same.
EXPLAINED = {
    # The judge's aggregate is stale, and its query cannot confirm the windows, because their chunks are dropped.
    *(f"cagg_ddl.sql.in:{line}" for line in (386, 393, 397, 416, 477, 515, 523)),
    *(f"cagg_drop_chunks.sql:{line}" for line in (114, 117, 123, 126)),
    # The judge counts the rows of an aggregate before its first refresh.
    "size_utils_tsl.sql:26",
    # The judge lists its own job, which prunes the history of jobs.
    "cagg_policy.sql:282",
    # Between -Infinity and Infinity lies NaN. The judge has Infinity only where its distance overflows a bigint.
    "gapfill.sql.in:1412",
}


@dataclasses.dataclass
class Answer:
    sql: str = ""
    error: str = ""
    count: int | None = None
    names: list = dataclasses.field(default_factory=list)
    rows: list = dataclasses.field(default_factory=list)
    notices: list = dataclasses.field(default_factory=list)
    # The judge's answer if each continuous aggregate is replaced by its query, or after ANALYZE for an estimate.
    current: Answer | None = None

    def compared(self):
        return bool(self.error), self.count, sorted(list(map(compared_cell, self.names, row)) for row in self.rows)


def compared_cell(name, text):
    if text is None:
        return "NULL"
    text = re.sub(r"(\w+\.)?_hyper_\d+_m?\d+_chunk", "chunk", text)
    text = re.sub(r'(hypertable_id"+: |Policy \[|Action \[)\d+', r"\1#", text)
    if NUMBERED.search(name):
        return re.sub(r"(?<![-\d#])\d+", "#", text, count=1)
    return f"{float(text):.12g}" if re.fullmatch(r"-?\d+\.\d{10,}(e.*)?", text) else text


def never(_answer):
    return False


class Client:
    """A session as psql has it, with variables of its own, because the ids of the two servers differ."""

    def __init__(self, url, timeout_s):
        self.timeout_s = timeout_s
        self.url, self.variables, self.notices, self.db = url, dict(VARIABLES), [], None

    def connect(self, user):
        if self.db:
            self.db.close()
        self.db = psycopg.connect(self.url, dbname=DATABASE, user=user, autocommit=True)
        self.db.add_notice_handler(lambda notice: self.notices.append(notice.message_primary))
        self.db.execute(f"SET timezone = 'America/Los_Angeles'; SET statement_timeout = '{self.timeout_s}s'")

    def is_idle(self):
        return self.db.pgconn.transaction_status == TransactionStatus.IDLE

    def run(self, sql, copy_data=""):
        wire, answer = self.db.pgconn, Answer(sql)
        self.notices = answer.notices
        result = wire.exec_(sql.encode())
        if result.status == ExecStatus.COPY_IN:
            wire.put_copy_data(copy_data.encode())
            wire.put_copy_end()
        while result.status == ExecStatus.COPY_OUT and (line := wire.get_copy_data(0))[0] > 0:
            answer.names = ["line"]
            answer.rows.append([bytes(line[1]).decode(errors="replace")])
        result = [result, *iter(wire.get_result, None)][-1]
        answer.count = result.command_tuples
        if result.status == ExecStatus.FATAL_ERROR:
            answer.error = (result.error_field(DiagnosticField.MESSAGE_PRIMARY) or result.error_message).decode()
        elif result.status == ExecStatus.TUPLES_OK:
            answer.names = [result.fname(at).decode() for at in range(result.nfields)]
            rows = ([result.get_value(row, at) for at in range(result.nfields)] for row in range(result.ntuples))
            answer.rows = [[None if value is None else value.decode() for value in row] for row in rows]
        return answer

    def attempt(self, sql, copy_data="", keeps=never):
        """Runs a statement, and rolls it back unless it succeeds and `keeps` takes its answer."""
        nested = "SAVEPOINT attempt", "RELEASE attempt", "ROLLBACK TO attempt; RELEASE attempt"
        begin, commit, rollback = ("BEGIN", "COMMIT", "ROLLBACK") if self.is_idle() else nested
        self.run(begin)
        answer = self.run(sql, copy_data)
        is_kept = not answer.error and keeps(answer)
        if begin == "BEGIN" and not answer.error and not is_kept:
            answer.error = self.run("SET CONSTRAINTS ALL IMMEDIATE").error
        end = self.run(commit if is_kept else rollback)
        answer.error = answer.error or end.error
        return answer

    def play(self, command, keeps=None):
        """Returns the answer to a statement; None if it lacks a variable, and for a backslash command."""
        if command.text[0] == "\\":
            return self.follow(command.text)
        try:
            sql = re.sub(r"(?i)\brandom\(\)", "(0.25::float8)", filled(command.text, self.variables)).strip()
        except KeyError:
            return self.skip(command)
        if CONTROL.match(sql) or (self.is_idle() and not keeps):
            answer = self.run(sql, command.copy_data)
        else:
            answer = self.attempt(sql, command.copy_data, keeps or bool)
        self.skip(command)
        if "\\gset" in command.ending and len(answer.rows) == 1:
            prefix, values = "".join(command.ending[1:2]), zip(answer.names, answer.rows[0])
            self.variables |= {prefix + name: value for name, value in values if value is not None}
        return answer

    def skip(self, command):
        """Forgets the variables that a statement would set."""
        for name in re.findall(r'(?i)\bas\s+"?(\w+)', command.text) if "\\gset" in command.ending else []:
            self.variables.pop(name, None)

    def follow(self, text):
        verb, *words = text.split()
        try:
            arguments = arguments_of(text, self.variables)
        except KeyError:
            verb = verb.replace("\\set", "\\unset").replace("\\c", "")
        if verb == "\\set":
            self.variables[words[0]] = "".join(arguments[1:])
        elif verb == "\\unset":
            self.variables.pop(words[0], None)
        elif verb == "\\c":
            self.connect(arguments[1] if arguments[1:] else self.db.info.user)

    def current_answer(self, sql):
        if not re.match(r"(?i)(select|with|table)\b", sql) or re.search(r"(?i)_(chunks?|policy|job)\s*\(", sql):
            return None
        if "approximate_row_count" in sql:
            return self.attempt(f"ANALYZE; {sql}")
        views = self.attempt("""SELECT quote_ident(view_name), view_definition FROM timescaledb_information.continuous_aggregates
            ORDER BY length(materialization_hypertable_name), materialization_hypertable_name""").rows
        needed = ""
        for name, query in reversed(views):
            if re.search(rf"(?i)(?<![\w']){re.escape(name)}(?![\w'])", needed + sql):
                needed = f"CREATE TEMP VIEW {name} AS {query}{needed}"
        return self.attempt(needed + sql) if needed else None


@contextlib.contextmanager
def new_database(url, timeout_s=40):
    """Yields a client of an empty database, and then drops that and all new roles."""
    with psycopg.connect(url, autocommit=True) as admin:
        roles, client = "SELECT quote_ident(rolname) FROM pg_roles", Client(url, timeout_s)
        known = set(admin.execute(roles))
        admin.execute(f"CREATE DATABASE {DATABASE}")
        try:
            for key, name in ROLES.items():
                admin.execute(f"CREATE ROLE {name} LOGIN {key if key == 'SUPERUSER' else ''}")
            client.connect(ROLES["SUPERUSER"])
            client.db.execute("CREATE EXTENSION timescaledb")
            client.db.execute("GRANT CREATE ON SCHEMA public TO PUBLIC")
            client.connect(ROLES["DEFAULT_PERM_USER"])
            yield client
            client.db.close()
        finally:
            admin.execute(f"DROP DATABASE {DATABASE} WITH (FORCE)")
            for (name,) in set(admin.execute(roles)) - known:
                admin.execute(f"DROP ROLE {name}")


def reason_to_leave_out(command, variables):
    try:
        sql = filled(command.text, variables).strip()
    except KeyError:
        return "needs one that is left out"
    # The name of a chunk that a function has returned is no internal, unless it is used as a table.
    sql = sql if "_hyper_" in command.text else re.sub(r"'_timescaledb_internal\._hyper_\w+'", "", sql)
    if re.match(r"(?i)set\b.*client_min_messages", sql):
        return "hides notices"
    return next((reason for reason, pattern in LEFT_OUT.items() if re.search("(?is)" + pattern, sql)), None)


def chosen(judge, commands, folder, left_out):
    """Runs commands on the judge, and yields those that count, each with its answer."""
    for command in commands:
        if command.text.startswith("\\ir "):
            path = folder / arguments_of(command.text, judge.variables)[0]
            yield from chosen(judge, commands_of(path), path.parent, left_out)
        elif command.text[0] == "\\":
            yield command, judge.play(command)
        elif reason := reason_to_leave_out(command, judge.variables):
            judge.skip(command)
            left_out[reason] += 1
        else:
            may_be_large = re.match(r"(?is)(insert|create\s+table)\b.*\bselect\b", command.text)
            answer = judge.play(command, may_be_large and (lambda answer: (answer.count or 0) <= ROWS_MAX))
            if (answer.count or 0) > ROWS_MAX or "statement timeout" in answer.error:
                left_out["too many rows"] += 1
            elif answer.error and judge.variables["ON_ERROR_STOP"] in ("1", "on"):
                left_out["needs one that is left out"] += 1
            elif "\\gexec" in command.ending:
                yield from chosen(judge, [Command(command.place, row[0]) for row in answer.rows], folder, left_out)
            else:
                yield command, answer


def first_run(url, path):
    left_out, shared = collections.Counter(), path.parent / "include/shared_setup.sql"
    setup = [one for one in commands_of(shared) if SHARED_TABLES.match(one.text)] if shared.exists() else []
    with new_database(url, timeout_s=5) as judge:
        return list(chosen(judge, [*setup, *commands_of(path)], path.parent, left_out)), left_out


def second_run(url, commands, refused):
    answers = []
    with new_database(url) as judge:
        for at, command in enumerate(commands):
            answers.append(answer := judge.play(command, never if at in refused else None))
            if answer and at in refused:
                judge.skip(command)
                # It cannot be rolled back, so it is taken to succeed as in the first run.
                answer.error = "" if "inside a transaction block" in answer.error and refused[at] == "CnosDB" else answer.error
            elif answer and not answer.error:
                answer.current = judge.current_answer(answer.sql)
    return answers


def cached(folder, run, url, *arguments):
    path = folder / hashlib.sha256(repr((run.__name__, arguments, LEFT_OUT)).encode()).hexdigest()
    if not path.exists():
        path.write_bytes(pickle.dumps(run(url, *arguments)))
    return pickle.loads(path.read_bytes())


def outcome_of(place, first, wanted, own):
    """Returns one of OUTCOMES, or the reason why a statement does not count."""
    if not own or not wanted or bool(wanted.error) != bool(first.error):
        return "needs one that is refused"
    if own.error:
        return "both refuse" if wanted.error else "refused"
    if wanted.error:
        return "accepted"
    if own.compared() == wanted.compared():
        return "equal"
    if any(notice not in wanted.notices and "skipping" not in notice.split()[-1] for notice in own.notices):
        return "notice"
    if wanted.current and own.compared() == wanted.current.compared():
        return "current"
    return "explained" if place in EXPLAINED else "silent"


def compare(path, options):
    """Prints the statements of a file that differ, and returns the count of each outcome."""
    steps, counts = cached(options.cache, first_run, options.judge, path)
    with node.started(options.binary, "postgres = true\n") as server, new_database(server.url.replace("/cnosdb", "/postgres")) as client:
        answers = [client.play(command, never if first and first.error else None) for command, first in steps]
    pairs = enumerate(zip((first for _, first in steps), answers))
    refused = {at: "judge" if first.error else "CnosDB" for at, (first, own) in pairs if first and (first.error or not own or own.error)}
    judged = cached(options.cache, second_run, options.judge, [command for command, _ in steps], refused)
    for (command, first), wanted, own in zip(steps, judged, answers):
        if first:
            outcome = outcome_of(command.place, first, wanted, own)
            counts[outcome] += 1
            if outcome not in ("equal", "both refuse", "needs one that is refused"):
                print(f"{command.place}: {outcome}: {' '.join(own.sql.split())[:600]}")
                for name, one, other in ("judge", first if first.error else wanted, own), ("CnosDB", own, wanted):
                    common = set(map(tuple, other.compared()[2]))
                    rows = ["|".join(row) for row in one.compared()[2] if tuple(row) not in common]
                    print(f"    {name}: {one.error or (one.count, rows[:3])} {one.notices[:2] or ''}")
    return counts


def main():
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary")
    parser.add_argument("checkout", type=pathlib.Path, help="the source of the judge's version")
    parser.add_argument("judge", help="the URL of a superuser, on a server for tests that trusts all roles and runs no jobs")
    parser.add_argument("files", nargs="*", help="only these, such as gapfill")
    parser.add_argument("--cache", type=pathlib.Path, help="a directory that keeps the judge's answers; some hold only for a day")
    options, total = parser.parse_args(), collections.Counter()
    with tempfile.TemporaryDirectory() as scratch:
        options.cache = options.cache or pathlib.Path(scratch)
        for folder, names in FILES.items():
            for name in (name for name in names.split() if name in options.files or not options.files):
                counts = compare(next((options.checkout / folder).glob(f"{name}.sql*")), options)
                print(f"== {name}: {dict(counts)}", flush=True)
                total += counts
    counted, same = sum(total[outcome] for outcome in OUTCOMES), total["equal"] + total["both refuse"]
    print("left out:", {reason: count for reason, count in total.items() if reason not in OUTCOMES})
    print(f"{same} of {counted} are the same ({same / counted:.1%}):", {outcome: total[outcome] for outcome in OUTCOMES})
    runs = counted - total["both refuse"] - total["accepted"]
    print(f"{total['equal']} of the {runs} that the judge runs are equal ({total['equal'] / runs:.1%})")
    assert not total["silent"], "some answers differ in silence"
    print("ok")


if __name__ == "__main__":
    main()
