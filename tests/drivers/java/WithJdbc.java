// The steps of pgjdbc and HikariCP.

import com.zaxxer.hikari.HikariDataSource;
import java.io.StringReader;
import java.io.StringWriter;
import java.math.BigDecimal;
import java.sql.CallableStatement;
import java.sql.Connection;
import java.sql.DatabaseMetaData;
import java.sql.PreparedStatement;
import java.sql.ResultSet;
import java.sql.SQLException;
import java.sql.Savepoint;
import java.sql.Statement;
import java.sql.Time;
import java.sql.Timestamp;
import java.sql.Types;
import java.time.LocalDate;
import java.time.OffsetDateTime;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.Calendar;
import java.util.List;
import java.util.TimeZone;
import java.util.UUID;
import java.util.concurrent.Callable;
import java.util.concurrent.Executors;
import org.postgresql.PGConnection;

final class WithJdbc {
    private static final OffsetDateTime START = OffsetDateTime.parse("2026-03-02T08:00:00.123456Z");
    private static final String INSERT =
            "INSERT INTO readings (time, device, value, pulses, ok, note) VALUES (?, ?, ?, ?, ?, ?)";
    private static final String ROUTINES = """
            CREATE TABLE parts (id int PRIMARY KEY, name text) USING heap;
            INSERT INTO parts VALUES (1, 'bolt'), (2, 'nut'), (3, 'washer');
            CREATE FUNCTION twice(n int) RETURNS int LANGUAGE sql AS 'SELECT 2 * n';
            CREATE FUNCTION halves(n int, low OUT int, high OUT int) LANGUAGE plpgsql
                AS 'BEGIN low := n / 2; high := n - low; END';
            CREATE FUNCTION parts_from(least_id int) RETURNS refcursor LANGUAGE plpgsql AS
                'DECLARE c refcursor; BEGIN OPEN c FOR SELECT * FROM parts WHERE id >= least_id ORDER BY id; RETURN c; END';
            CREATE PROCEDURE list_parts(total INOUT bigint, listed INOUT refcursor) LANGUAGE plpgsql AS
                'BEGIN total := (SELECT count(*) FROM parts); OPEN listed FOR SELECT name FROM parts ORDER BY 1; END'
            """;

    private WithJdbc() {}

    static void general(Steps steps) throws SQLException {
        try (Connection db = steps.connect("")) {
            steps.step("jdbc: defines routines", () -> Steps.run(db, ROUTINES) < 1);
            calls(steps, db);
            types(steps, db);
            steps.step("jdbc: generated keys", () -> {
                Steps.run(db, "CREATE TABLE orders (id int GENERATED ALWAYS AS IDENTITY PRIMARY KEY, item text) USING heap");
                try (PreparedStatement insert = db.prepareStatement("INSERT INTO orders (item) VALUES (?)", new String[] {"id"})) {
                    for (String item : List.of("a", "b")) {
                        insert.setString(1, item);
                        insert.addBatch();
                    }
                    insert.executeBatch();
                    return Steps.rows(insert.getGeneratedKeys());
                }
            });
            steps.step("jdbc: an updatable result", () -> {
                try (Statement select = db.createStatement(ResultSet.TYPE_SCROLL_INSENSITIVE, ResultSet.CONCUR_UPDATABLE)) {
                    ResultSet rows = select.executeQuery("SELECT id, item FROM orders ORDER BY id");
                    rows.next();
                    rows.updateString("item", "changed");
                    rows.updateRow();
                }
                return Steps.query(db, "SELECT * FROM orders ORDER BY id");
            });
            steps.step("jdbc: arguments of routines", () -> Steps.rows(
                    db.getMetaData().getProcedureColumns(null, steps.schema, "list_parts", null),
                    "COLUMN_NAME", "COLUMN_TYPE", "TYPE_NAME"));
            steps.step("jdbc: a large object", () -> inTransaction(db, () ->
                    Steps.refusal(() -> db.unwrap(PGConnection.class).getLargeObjectAPI().createLO() > 0)));
            steps.step("jdbc: the connection outlives a large object", () -> Steps.query(db, "SELECT 1"));
        }
    }

    private static Object inTransaction(Connection db, Callable<Object> work) throws Exception {
        db.setAutoCommit(false);
        try {
            return work.call();
        } finally {
            db.rollback();
            db.setAutoCommit(true);
        }
    }

    private static void calls(Steps steps, Connection db) {
        steps.step("jdbc: calls a function", () -> {
            List<Integer> results = new ArrayList<>();
            try (CallableStatement call = db.prepareCall("{? = call twice(?)}")) {
                call.registerOutParameter(1, Types.INTEGER);
                // From the fifth call on, the statement is prepared and binary.
                for (int n = 0; n < 7; n++) {
                    call.setInt(2, n);
                    call.execute();
                    results.add(call.getInt(1));
                }
            }
            return results;
        });
        steps.step("jdbc: calls a function with outputs", () -> {
            try (CallableStatement call = db.prepareCall("{call halves(?, ?, ?)}")) {
                call.setInt(1, 7);
                call.registerOutParameter(2, Types.INTEGER);
                call.registerOutParameter(3, Types.INTEGER);
                call.execute();
                return List.of(call.getInt(2), call.getInt(3));
            }
        });
        steps.step("jdbc: calls a built-in function", () -> {
            try (CallableStatement call = db.prepareCall("{? = call upper(?)}")) {
                call.registerOutParameter(1, Types.VARCHAR);
                call.setString(2, "bolt");
                call.execute();
                return call.getString(1);
            }
        });
        steps.step("jdbc: gets a cursor from a function", () -> inTransaction(db, () -> {
            try (CallableStatement call = db.prepareCall("{? = call parts_from(?)}")) {
                call.registerOutParameter(1, Types.REF_CURSOR);
                call.setInt(2, 2);
                call.execute();
                return Steps.rows(call.getObject(1, ResultSet.class));
            }
        }));
        steps.step("jdbc: gets a cursor from a procedure", () -> inTransaction(db, () -> {
            try (CallableStatement call = db.prepareCall("CALL list_parts(?, ?)")) {
                call.setNull(1, Types.BIGINT);
                call.setNull(2, Types.REF_CURSOR);
                call.registerOutParameter(1, Types.BIGINT);
                call.registerOutParameter(2, Types.REF_CURSOR);
                call.execute();
                return List.of(call.getLong(1), Steps.rows(call.getObject(2, ResultSet.class)));
            }
        }));
    }

    private static void types(Steps steps, Connection db) {
        steps.step("jdbc: stores each type", () -> {
            Steps.run(db, "CREATE TABLE typed (id uuid PRIMARY KEY, amount numeric(12, 3), day date, seen timestamp,"
                    + " data bytea, words text[], document jsonb) USING heap");
            try (PreparedStatement insert = db.prepareStatement("INSERT INTO typed VALUES (?, ?, ?, ?, ?, ?, ?)")) {
                insert.setObject(1, new UUID(1, 2));
                insert.setBigDecimal(2, new BigDecimal("123456789.125"));
                insert.setObject(3, LocalDate.of(2026, 3, 2));
                insert.setTimestamp(4, Timestamp.valueOf("2026-03-02 08:00:00.25"));
                insert.setBytes(5, new byte[] {0, -1});
                insert.setArray(6, db.createArrayOf("text", new String[] {"a b", null}));
                insert.setObject(7, "{\"a\":[1]}", Types.OTHER);
                insert.executeUpdate();
            }
            return Steps.query(db, "SELECT * FROM typed");
        });
        steps.step("jdbc: stores and finds a java.sql.Time", () -> {
            Calendar zone = Calendar.getInstance(TimeZone.getTimeZone("GMT+01:00"));
            Steps.run(db, "CREATE TABLE shifts (begins time) USING heap");
            try (PreparedStatement insert = db.prepareStatement("INSERT INTO shifts VALUES (?)");
                    PreparedStatement select = db.prepareStatement("SELECT begins FROM shifts WHERE begins = ?")) {
                insert.setTime(1, new Time(123_000), zone);
                insert.executeUpdate();
                select.setTime(1, new Time(123_000), zone);
                return Steps.rows(select.executeQuery());
            }
        });
    }

    static void onTable(Steps steps) throws SQLException {
        try (Connection db = steps.connect("&reWriteBatchedInserts=true")) {
            steps.step("jdbc: creates", () -> Steps.run(db, "CREATE TABLE readings " + Steps.COLUMNS + steps.clause));
            steps.step("jdbc: inserts a batch", () -> insert(db, "a", 12));
            steps.step("jdbc: copies in and out", () -> {
                var copy = db.unwrap(PGConnection.class).getCopyAPI();
                StringWriter written = new StringWriter();
                copy.copyIn("COPY readings (time, device, note) FROM STDIN (FORMAT csv)",
                        new StringReader("2026-03-02 09:00Z,b,\"x,y\"\n"));
                copy.copyOut("COPY (SELECT time, note FROM readings WHERE device = 'b') TO STDOUT", written);
                return written;
            });
            steps.step("jdbc: fetches in portions", () -> inTransaction(db, () -> {
                try (Statement select = db.createStatement()) {
                    select.setFetchSize(5);
                    return Steps.rows(select.executeQuery("SELECT device, value, pulses FROM readings ORDER BY 1, 2"));
                }
            }));
            steps.step("jdbc: returns to a savepoint", () -> inTransaction(db, () -> {
                insert(db, "c", 1);
                Savepoint before = db.setSavepoint();
                int changed = Steps.run(db, "UPDATE readings SET value = -1 WHERE device = 'a'");
                db.rollback(before);
                return List.of(changed, Steps.query(db, "SELECT count(*), min(value) FROM readings"));
            }));
            steps.step("jdbc: describes the table", () -> {
                DatabaseMetaData described = db.getMetaData();
                return List.of(
                        Steps.rows(described.getTables(null, steps.schema, "readings", null), "TABLE_NAME", "TABLE_TYPE"),
                        Steps.rows(described.getColumns(null, steps.schema, "readings", null), "COLUMN_NAME", "DATA_TYPE"),
                        Steps.rows(described.getPrimaryKeys(null, steps.schema, "readings"), "COLUMN_NAME", "KEY_SEQ"));
            });
            steps.step("jdbc: recovers from a new column", () -> {
                List<Object> results = new ArrayList<>();
                try (PreparedStatement select = db.prepareStatement("SELECT * FROM readings WHERE device = ? AND time = ?")) {
                    for (int n = 0; n < 8; n++) {
                        if (n == 6) {
                            Steps.run(db, "ALTER TABLE readings ADD COLUMN extra float8");
                        }
                        select.setString(1, "a");
                        select.setObject(2, START.plusMinutes(n));
                        ResultSet row = select.executeQuery();
                        row.next();
                        results.add(Arrays.asList(row.getObject("time", OffsetDateTime.class), row.getObject("value"),
                                row.getObject("ok"), row.getMetaData().getColumnCount()));
                    }
                }
                return results;
            });
            steps.step("hikari: shares two connections among threads", () -> pooled(steps));
            steps.step("jdbc: deletes", () -> Steps.run(db, "DELETE FROM readings WHERE device LIKE 'p%'"));
        }
    }

    private static int insert(Connection db, String device, int count) throws SQLException {
        try (PreparedStatement insert = db.prepareStatement(INSERT)) {
            for (int n = 0; n < count; n++) {
                insert.setObject(1, START.plusMinutes(n));
                insert.setString(2, device);
                insert.setDouble(3, n / 4.0);
                insert.setLong(4, (1L << 53) + n);
                insert.setBoolean(5, n % 2 == 0);
                insert.setNull(6, Types.VARCHAR);
                insert.addBatch();
            }
            return insert.executeBatch().length;
        }
    }

    private static Object pooled(Steps steps) throws Exception {
        var threads = Executors.newFixedThreadPool(4);
        try (HikariDataSource pool = new HikariDataSource()) {
            pool.setJdbcUrl(steps.url);
            pool.setMaximumPoolSize(2);
            pool.setAutoCommit(false);
            List<Callable<Object>> writers = new ArrayList<>();
            for (String device : List.of("p1", "p2", "p3", "p4")) {
                writers.add(() -> {
                    try (Connection db = pool.getConnection()) {
                        insert(db, device, 2);
                        // The pool rolls back what is returned without a commit.
                        if (!device.equals("p4")) {
                            db.commit();
                        }
                        return null;
                    }
                });
            }
            for (var done : threads.invokeAll(writers)) {
                done.get();
            }
            try (Connection db = pool.getConnection()) {
                return Steps.query(db, "SELECT device, count(*) FROM readings WHERE device LIKE 'p%' GROUP BY 1 ORDER BY 1");
            }
        } finally {
            threads.shutdown();
        }
    }
}
