// Writes the rows of write_clients.py by executeBatch, with a commit after each batch.
//
//     java -cp postgresql.jar JdbcBatches.java URL STATEMENT SECONDS ROWS STEP
//
// A batch has ROWS rows, and begins STEP rows after the one before. Prints the batches and their seconds.

import java.sql.Connection;
import java.sql.DriverManager;
import java.sql.PreparedStatement;
import java.sql.SQLException;

static final OffsetDateTime START = OffsetDateTime.parse("2026-01-01T00:00:00Z");
static final int HOSTS = 100;

void main(String[] arguments) throws SQLException {
    var limit = Duration.ofSeconds(Long.parseLong(arguments[2]));
    int rows = Integer.parseInt(arguments[3]);
    int step = Integer.parseInt(arguments[4]);
    try (Connection connection = DriverManager.getConnection(arguments[0]);
            var insert = connection.prepareStatement(arguments[1])) {
        connection.setAutoCommit(false);
        long began = System.nanoTime();
        long batches = 0;
        while (System.nanoTime() - began < limit.toNanos()) {
            for (long number = batches * step; number < batches * step + rows; number++) {
                addRow(insert, number);
            }
            insert.executeBatch();
            connection.commit();
            batches++;
        }
        IO.println(batches + " " + (System.nanoTime() - began) / 1e9);
    }
}

void addRow(PreparedStatement insert, long number) throws SQLException {
    insert.setObject(1, START.plusSeconds(number / HOSTS));
    insert.setString(2, "h" + number % HOSTS);
    insert.setDouble(3, number % 977 / 8.0);
    insert.setDouble(4, number % 101 / 4.0);
    insert.setDouble(5, number % 13 / 2.0);
    insert.addBatch();
}
