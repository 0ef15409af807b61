// pgjdbc. Prints the steps that it has passed: see ../matrix.py.

import java.sql.*;
import java.time.OffsetDateTime;
import java.util.*;

public class Jdbc {
    public static void main(String[] arguments) throws Exception {
        Connection db = DriverManager.getConnection("jdbc:" + arguments[1].replace("root@", "") + "?user=root&reWriteBatchedInserts=true");
        System.out.println("connect");
        db.createStatement().execute("CREATE TABLE pgjdbc (time timestamptz, host text, v float8, n bigint, PRIMARY KEY (time, host))");
        System.out.println("create");
        OffsetDateTime start = OffsetDateTime.parse("2026-01-01T00:00Z");
        PreparedStatement insert = db.prepareStatement("INSERT INTO pgjdbc VALUES (?, ?, ?, ?)");
        for (int i = 0; i < 100; i++) {
            insert.setObject(1, start.plusSeconds(i));
            insert.setString(2, "h" + i % 2);
            insert.setDouble(3, i / 2.0);
            insert.setLong(4, i);
            insert.addBatch();
        }
        insert.executeBatch();
        System.out.println("load");
        PreparedStatement query = db.prepareStatement("SELECT * FROM pgjdbc WHERE host = ANY (?) AND time >= ? ORDER BY time");
        query.setArray(1, db.createArrayOf("text", new String[] {"h1"}));
        query.setTimestamp(2, Timestamp.from(start.plusSeconds(96).toInstant()));
        same(column(query.executeQuery(), "v"), "48.5", "49.5");
        System.out.println("query");
        same(List.of(query.getMetaData().getColumnTypeName(1)), "timestamptz");
        DatabaseMetaData meta = db.getMetaData();
        same(column(meta.getSchemas(null, "public"), "TABLE_SCHEM"), "public");
        same(column(meta.getTables(null, "public", "pgjdbc", null), "TABLE_TYPE"), "TABLE");
        same(column(meta.getColumns(null, "public", "pgjdbc", "%"), "TYPE_NAME"), "timestamptz", "text", "float8", "int8");
        same(column(meta.getPrimaryKeys(null, "public", "pgjdbc"), "COLUMN_NAME"), "time", "host");
        same(column(meta.getIndexInfo(null, "public", "pgjdbc", false, true), "COLUMN_NAME"), "time", "host");
        same(column(meta.getBestRowIdentifier(null, "public", "pgjdbc", 0, true), "COLUMN_NAME"), "time", "host");
        same(column(meta.getImportedKeys(null, "public", "pgjdbc"), "FK_NAME"));
        same(column(meta.getFunctions(null, "pg_catalog", "now"), "FUNCTION_NAME"), "now");
        same(column(meta.getProcedures(null, "public", "%"), "PROCEDURE_NAME"));
        same(column(meta.getUDTs(null, "public", "pgjdbc", null), "TYPE_NAME"), "pgjdbc");
        has(column(meta.getCatalogs(), "TABLE_CAT"), "cnosdb");
        has(column(meta.getTablePrivileges(null, "public", "pgjdbc"), "PRIVILEGE"), "SELECT");
        has(column(meta.getTypeInfo(), "TYPE_NAME"), "float8");
        has(List.of(meta.getSQLKeywords().split(",")), "vacuum");
        System.out.println("reflect");
    }

    private static List<String> column(ResultSet rows, String name) throws SQLException {
        List<String> values = new ArrayList<>();
        while (rows.next()) {
            values.add(rows.getString(name));
        }
        return values;
    }

    private static void same(List<String> found, String... wanted) {
        if (!found.equals(List.of(wanted))) {
            throw new AssertionError(found + " is not " + List.of(wanted));
        }
    }

    private static void has(List<String> found, String wanted) {
        if (!found.contains(wanted)) {
            throw new AssertionError(found + " lacks " + wanted);
        }
    }
}
