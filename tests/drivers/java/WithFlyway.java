// The steps of Flyway, in a schema of their own.

import java.io.IOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.sql.Connection;
import java.sql.SQLException;
import java.util.Arrays;
import java.util.List;
import org.flywaydb.core.Flyway;

final class WithFlyway {
    private static final String OBJECTS = """
            CREATE TYPE state AS ENUM ('on', 'off');
            CREATE DOMAIN percent AS int CHECK (VALUE <= 100);
            CREATE SEQUENCE tickets;
            CREATE TABLE pumps (id serial PRIMARY KEY, state state, load percent) USING heap;
            CREATE VIEW latest AS SELECT device, max(time) AS time FROM levels GROUP BY 1;
            CREATE FUNCTION scaled(x float8, factors int[]) RETURNS float8 LANGUAGE sql AS $$ SELECT x * factors[1] $$;
            CREATE FUNCTION is_full(load percent) RETURNS boolean LANGUAGE sql AS $$ SELECT load = 100 $$;
            CREATE PROCEDURE stop() LANGUAGE sql AS $$ UPDATE pumps SET state = 'off' $$;
            """;
    private static final String LEFT = """
            SELECT (SELECT count(*) FROM pg_class WHERE relnamespace = n.oid), (SELECT count(*) FROM pg_proc
                WHERE pronamespace = n.oid), (SELECT count(*) FROM pg_type WHERE typnamespace = n.oid)
            FROM pg_namespace n WHERE nspname = current_schema() || '_flyway'
            """;

    private WithFlyway() {}

    static void onTable(Steps steps) throws SQLException {
        String schema = steps.schema + "_flyway";
        Path folder = Path.of(schema);
        try (Connection db = steps.connect("")) {
            // Flyway drops a schema that it has made, and otherwise each object.
            Steps.run(db, "CREATE SCHEMA " + schema);
            steps.step("flyway: migrates", () -> {
                write(folder, "V1__levels.sql", "CREATE TABLE levels " + Steps.COLUMNS + steps.clause + ";");
                write(folder, "V2__objects.sql", OBJECTS);
                write(folder, "V3__rows.sql", "INSERT INTO levels (time, device, value) VALUES (now(), 'a', 1.5);");
                return List.of(flyway(steps, schema).migrate().migrationsExecuted,
                        Steps.query(db, "SELECT device FROM " + schema + ".latest"));
            });
            steps.step("flyway: rolls a failed migration back", () -> {
                write(folder, "V4__fails.sql", "UPDATE levels SET value = 0; SELECT 1 / 0;");
                Flyway flyway = flyway(steps, schema);
                return List.of(Steps.refusal(flyway::migrate), Steps.query(db, "SELECT value FROM " + schema + ".levels"),
                        Arrays.stream(flyway.info().all()).map(one -> one.getState().name()).toList());
            });
            steps.step("flyway: cleans", () -> {
                flyway(steps, schema).clean();
                return Steps.query(db, LEFT);
            });
        }
    }

    private static void write(Path folder, String name, String text) throws IOException {
        Files.writeString(Files.createDirectories(folder).resolve(name), text);
    }

    private static Flyway flyway(Steps steps, String schema) {
        return Flyway.configure().dataSource(steps.url, null, null).schemas(schema)
                .locations("filesystem:" + schema).cleanDisabled(false).load();
    }
}
