//! Statements that destroy data: what they warn of, and that the way back which they name works.

use super::history::Plant;

const DAILY: &str =
    "AS SELECT time_bucket('1 day', time) AS day, meter, sum(kwh) AS kwh FROM m GROUP BY 1, 2";
const COUNT: &str = "SELECT count(*) FROM m";

#[tokio::test]
async fn a_shorter_ttl_warns_in_words_and_can_be_set_back_until_the_database_is_compacted() {
    let plant = Plant::start().await;
    let all = plant.rows(COUNT).await;
    plant.user.is_told("ALTER DATABASE public SET TTL '100y'", "").await;
    let told = plant.user.run("ALTER DATABASE public SET TTL '6m'").await;
    assert!(told.contains("rows older than 6 minutes (before "), "{told}");
    assert!(
        told.contains("For one day, ALTER DATABASE \"public\" SET TTL '36500d' brings them back"),
        "{told}"
    );
    assert_eq!(plant.rows(COUNT).await, [["1"]]);
    plant.user.is_told("ALTER DATABASE public SET TTL 'INF'", "").await;
    assert_eq!(plant.rows(COUNT).await, all);

    let told = plant.influxql("ALTER RETENTION POLICY autogen ON public DURATION 1w1h")["messages"]
        .to_string();
    assert!(
        told.contains("older than 7 days 1 hour") && told.contains("ON public DURATION 0s brings"),
        "{told}"
    );
    plant.user.run("COMPACT DATABASE public").await;
    plant.user.run("ALTER DATABASE public SET TTL 'INF'").await;
    assert_eq!(plant.rows(COUNT).await, [["1"]]);
}

#[tokio::test]
async fn a_shorter_ttl_names_the_views_that_lose_days_and_a_column_of_theirs_stays() {
    let plant = Plant::start().await;
    for view in [
        format!("daily {DAILY}"),
        "kept WITH (ttl = 'INF') AS SELECT time::date, max(temp) FROM m GROUP BY 1".to_owned(),
        "warm WITH (late_rows = 'skip') AS SELECT time, meter FROM m WHERE temp > 9".to_owned(),
        "sites AS SELECT DISTINCT site FROM meters".to_owned(),
    ] {
        plant.user.run(&format!("CREATE MATERIALIZED VIEW {view}")).await;
    }
    let days = plant.rows("SELECT count(*) FROM daily").await;
    let told = plant.user.run("ALTER DATABASE public SET TTL '7d'").await;
    let is_named = ["daily", "kept", "warm", "sites"]
        .map(|view| told.contains(&format!("view \"{view}\" loses")));
    assert_eq!(is_named, [true, false, true, false], "{told}");
    let remedy = "ALTER MATERIALIZED VIEW \"public\".\"daily\" SET (ttl = 'INF')";
    assert!(told.contains(remedy), "{told}");
    plant.user.run(remedy).await;
    plant.user.run("COMPACT DATABASE public").await;
    assert_eq!(plant.rows("SELECT count(*) FROM daily").await, days);

    plant.user.run("ALTER TABLE m ADD COLUMN unused float8").await;
    plant.user.is_told("ALTER TABLE m DROP COLUMN unused", "").await;
    let error =
        plant.user.client.batch_execute("ALTER TABLE m DROP COLUMN temp").await.unwrap_err();
    let detail = error.as_db_error().unwrap().detail().unwrap();
    assert!(detail.contains("materialized view kept depends on column temp"), "{detail}");
}

#[tokio::test]
async fn a_restore_of_expired_rows_warns_and_a_longer_ttl_shows_them() {
    let plant = Plant::start().await;
    let all = plant.rows(COUNT).await;
    plant.user.run("BACKUP DATABASE public TO 'whole/'").await;
    let told = plant.user.run("RESTORE DATABASE public AS whole FROM 'whole/'").await;
    assert!(!told.contains("TTL"), "{told}");

    plant.user.run("ALTER DATABASE public SET TTL '7d'").await;
    plant.user.is_told("RESTORE TABLE m AS n FROM 'whole/'", "and were not restored").await;
    plant.user.run("BACKUP DATABASE public TO 'expired/'").await;
    let remedy = "ALTER DATABASE \"again\" SET TTL 'INF'";
    plant.user.is_told("RESTORE DATABASE public AS again FROM 'expired/'", remedy).await;
    assert_eq!(plant.rows("SELECT count(*) FROM again.m").await, [["1"]]);
    plant.user.run(remedy).await;
    assert_eq!(plant.rows("SELECT count(*) FROM again.m").await, all);

    plant.user.run("ALTER DATABASE public SET DOWNSAMPLE '1h:INF'").await;
    plant.user.run("BACKUP DATABASE public TO 'coarse/'").await;
    let restore = "RESTORE DATABASE public AS coarse FROM 'coarse/'";
    plant.user.is_told(restore, "queries see only their downsampled windows").await;
}
