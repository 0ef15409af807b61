// Runs the steps of all Java programs against some databases, and prints what each step gives.
//
// java Steps (URL SCHEMA CLAUSE)…
//
// With the clause `-` it runs the steps that need no particular kind of table. Any other clause ends
// the CREATE TABLE of the other steps. programs.py compares the lines with those for PostgreSQL.

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Statement;
import java.util.ArrayList;
import java.util.List;
import java.util.concurrent.Callable;

final class Steps {
    static final String COLUMNS = "(time timestamptz NOT NULL, device text NOT NULL, value float8, pulses bigint,"
            + " ok boolean, note text, PRIMARY KEY (time, device))";

    final String url;
    final String schema;
    final String clause;

    private Steps(String url, String schema, String clause) {
        this.url = url;
        this.schema = schema;
        this.clause = clause;
    }

    public static void main(String[] arguments) throws SQLException {
        for (int at = 0; at < arguments.length; at += 3) {
            Steps steps = new Steps(arguments[at], arguments[at + 1], arguments[at + 2]);
            if (steps.clause.equals("-")) {
                WithJdbc.general(steps);
                WithHibernate.general(steps);
            } else {
                WithJdbc.onTable(steps);
                WithHibernate.onTable(steps);
                WithFlyway.onTable(steps);
            }
        }
    }

    /** Prints the result of a step, or its SQLSTATE. */
    void step(String name, Callable<Object> work) {
        String result;
        try {
            result = String.valueOf(work.call());
        } catch (Exception error) {
            System.err.println(schema + ": " + name + ": " + error);
            result = "failed: " + sqlstate(error);
        }
        System.out.println(schema + "\t" + name + "\t" + result.replace('\n', ' '));
    }

    /** Returns the SQLSTATE with which some work fails. */
    static String refusal(Callable<Object> work) {
        try {
            return "accepted: " + work.call();
        } catch (Exception error) {
            return sqlstate(error);
        }
    }

    private static String sqlstate(Throwable error) {
        for (Throwable cause = error; cause != null; cause = cause.getCause()) {
            if (cause instanceof SQLException refused && refused.getSQLState() != null) {
                return refused.getSQLState();
            }
        }
        return error.getClass().getSimpleName();
    }

    Connection connect(String options) throws SQLException {
        return DriverManager.getConnection(url + options);
    }

    static int run(Connection db, String text) throws SQLException {
        try (Statement statement = db.createStatement()) {
            statement.execute(text);
            return statement.getUpdateCount();
        }
    }

    static List<List<String>> query(Connection db, String text) throws SQLException {
        try (Statement statement = db.createStatement()) {
            return rows(statement.executeQuery(text));
        }
    }

    /** Returns the texts of some columns of a result, or of all. */
    static List<List<String>> rows(ResultSet result, String... columns) throws SQLException {
        List<List<String>> rows = new ArrayList<>();
        try (result) {
            while (result.next()) {
                List<String> row = new ArrayList<>();
                int count = columns.length > 0 ? columns.length : result.getMetaData().getColumnCount();
                for (int at = 0; at < count; at++) {
                    row.add(columns.length > 0 ? result.getString(columns[at]) : result.getString(at + 1));
                }
                rows.add(row);
            }
        }
        return rows;
    }
}
