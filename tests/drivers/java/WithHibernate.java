// The steps of Hibernate.

import jakarta.persistence.CascadeType;
import jakarta.persistence.Column;
import jakarta.persistence.Embeddable;
import jakarta.persistence.EmbeddedId;
import jakarta.persistence.Entity;
import jakarta.persistence.EnumType;
import jakarta.persistence.Enumerated;
import jakarta.persistence.GeneratedValue;
import jakarta.persistence.GenerationType;
import jakarta.persistence.Id;
import jakarta.persistence.Lob;
import jakarta.persistence.LockModeType;
import jakarta.persistence.ManyToOne;
import jakarta.persistence.OneToMany;
import jakarta.persistence.Table;
import jakarta.persistence.Version;
import java.math.BigDecimal;
import java.sql.Connection;
import java.sql.SQLException;
import java.sql.Time;
import java.time.DayOfWeek;
import java.time.Instant;
import java.util.ArrayList;
import java.util.Arrays;
import java.util.List;
import org.hibernate.Session;
import org.hibernate.SessionFactory;
import org.hibernate.cfg.Configuration;

final class WithHibernate {
    private static final Instant START = Instant.parse("2026-03-02T08:00:00.123456Z");

    @Entity(name = "Site")
    static class Site {
        @Id @GeneratedValue(strategy = GenerationType.IDENTITY) Long id;
        @Version int version;
        @Column(unique = true) String name;
        @Enumerated(EnumType.STRING) DayOfWeek restDay;
        Time opens;
        String[] labels;
        @OneToMany(mappedBy = "site", cascade = CascadeType.ALL) List<Meter> meters = new ArrayList<>();
    }

    @Entity(name = "Meter")
    static class Meter {
        @Id @GeneratedValue Long id;
        @ManyToOne Site site;
        @Column(precision = 9, scale = 3) BigDecimal factor;
    }

    @Entity(name = "Manual")
    static class Manual {
        @Id long id;
        @Lob String content = "long";
    }

    @Embeddable
    record Key(String device, Instant time) {}

    @Entity(name = "Sample")
    @Table(name = "samples")
    static class Sample {
        @EmbeddedId Key key;
        Double value;
        Long pulses;
    }

    private WithHibernate() {}

    private static SessionFactory factory(Steps steps, Class<?>... entities) {
        return new Configuration()
                .addAnnotatedClasses(entities)
                .setProperty("hibernate.connection.url", steps.url)
                .setProperty("hibernate.default_schema", steps.schema)
                .setProperty("hibernate.jdbc.batch_size", "10")
                .setProperty("hibernate.hbm2ddl.halt_on_error", "true")
                .buildSessionFactory();
    }

    private static Site site(String name) {
        Site site = new Site();
        site.name = name;
        site.restDay = DayOfWeek.SUNDAY;
        site.opens = Time.valueOf("07:30:00");
        site.labels = new String[] {name, "all"};
        for (String factor : List.of("1.005", "40")) {
            Meter meter = new Meter();
            meter.site = site;
            meter.factor = new BigDecimal(factor);
            site.meters.add(meter);
        }
        return site;
    }

    static void general(Steps steps) {
        try (SessionFactory orm = factory(steps, Site.class, Meter.class, Manual.class)) {
            steps.step("hibernate: creates and validates its tables", () -> {
                orm.getSchemaManager().create(false);
                orm.getSchemaManager().validate();
                return true;
            });
            steps.step("hibernate: persists a graph", () -> orm.fromTransaction(session -> {
                List<Site> sites = List.of(site("north"), site("south"), site("west"));
                sites.forEach(session::persist);
                return sites.stream().map(site -> site.id).toList();
            }));
            steps.step("hibernate: fetches it", () -> orm.fromTransaction(session -> {
                Site site = session.createSelectionQuery("from Site s join fetch s.meters where s.name = :name", Site.class)
                        .setParameter("name", "south").getSingleResult();
                return List.of(site.restDay, site.opens, Arrays.asList(site.labels),
                        site.meters.stream().map(meter -> meter.factor).sorted().toList());
            }));
            steps.step("hibernate: searches an array", () -> orm.fromTransaction(session -> session
                    .createSelectionQuery("select name from Site where array_contains(labels, 'west')", String.class)
                    .getResultList()));
            steps.step("hibernate: pages with a lock", () -> orm.fromTransaction(session -> session
                    .createSelectionQuery("from Site order by name", Site.class)
                    .setFirstResult(1).setMaxResults(1).setLockMode(LockModeType.PESSIMISTIC_WRITE)
                    .getSingleResult().name));
            steps.step("hibernate: notices a stale version", () -> {
                Site stale = orm.fromTransaction(session -> session.find(Site.class, 1L));
                orm.inTransaction(session -> session.find(Site.class, 1L).name = "far north");
                return Steps.refusal(() -> orm.fromTransaction(session -> session.merge(stale)));
            });
            steps.step("hibernate: a duplicate", () -> Steps.refusal(() -> persist(orm, site("west"))));
            steps.step("hibernate: a large object", () -> Steps.refusal(() -> persist(orm, new Manual())));
            steps.step("hibernate: drops its tables", () -> {
                orm.getSchemaManager().drop(false);
                return Steps.refusal(() -> orm.fromTransaction(session -> session.find(Site.class, 1L)));
            });
        }
    }

    private static boolean persist(SessionFactory orm, Object entity) {
        orm.inTransaction(session -> session.persist(entity));
        return true;
    }

    private static List<String> totals(Session session) {
        String totals = "select key.device, count(*), sum(value), max(key.time) from Sample"
                + " where key.time >= :start group by key.device order by key.device";
        return session.createSelectionQuery(totals, Object[].class).setParameter("start", START)
                .getResultList().stream().map(Arrays::toString).toList();
    }

    static void onTable(Steps steps) throws SQLException {
        try (Connection db = steps.connect(""); SessionFactory orm = factory(steps, Sample.class)) {
            steps.step("hibernate: validates", () -> {
                Steps.run(db, "CREATE TABLE samples " + Steps.COLUMNS + steps.clause);
                orm.getSchemaManager().validate();
                return true;
            });
            steps.step("hibernate: persists in batches", () -> orm.fromTransaction(session -> {
                for (int n = 0; n < 12; n++) {
                    Sample sample = new Sample();
                    sample.key = new Key(n % 2 == 0 ? "a" : "b", START.plusSeconds(n));
                    sample.value = n / 4.0;
                    session.persist(sample);
                }
                return totals(session);
            }));
            steps.step("hibernate: changes and removes", () -> orm.fromTransaction(session -> {
                session.find(Sample.class, new Key("a", START)).value = 100.0;
                session.remove(session.find(Sample.class, new Key("b", START.plusSeconds(1))));
                int changed = session.createMutationQuery("update Sample set pulses = 1 where value > 2").executeUpdate();
                return List.of(changed, totals(session));
            }));
        }
    }
}
