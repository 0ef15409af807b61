//! Queries as drivers and dashboards send them are planned twice, and then run by a kept plan.

use std::time::{Duration, SystemTime};

use tests::{Server, http};
use tokio_postgres::types::{ToSql, Type};

use crate::nodes::lines;
use crate::writers::connect;

/// How many plans the server has reused.
pub(crate) fn hits(server: &Server) -> f64 {
    let metrics = http(server.http_port, "GET /metrics", &[], b"").unwrap().body;
    let hits = metrics.lines().find_map(|line| {
        line.strip_prefix("cnosdb_cache_hits_total{cache=\"plans\"} ")?.parse::<f64>().ok()
    });
    hits.expect("the hits are counted")
}

/// Makes the value of a parameter that stands for a number.
type Parameter = fn(u8) -> Box<dyn ToSql + Sync>;

#[tokio::test]
async fn typed_parameters_casts_and_the_time_now_do_not_keep_a_plan_from_being_reused() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let client = connect(server.port).await.unwrap();
    let setup = "CREATE TABLE items (id bigint PRIMARY KEY, n int, v bigint);
        INSERT INTO items SELECT n, n, n FROM generate_series(0, 9) AS g(n);
        CREATE TABLE cpu (v BIGINT, TAGS(host));
        INSERT INTO cpu SELECT to_timestamp(n), 'a', n FROM generate_series(0, 9) AS g(n)";
    lines(&client, setup).await;
    let typed: [(&str, Type, Parameter); 6] = [
        ("items WHERE id = $1", Type::INT2, |n| Box::new(i16::from(n))),
        ("items WHERE id = $1", Type::INT4, |n| Box::new(i32::from(n))),
        ("items WHERE n = $1", Type::INT8, |n| Box::new(i64::from(n))),
        ("cpu WHERE host = 'a' AND v = $1", Type::INT4, |n| Box::new(i32::from(n))),
        ("cpu WHERE host = 'a' AND v = $1", Type::FLOAT8, |n| Box::new(f64::from(n))),
        ("cpu WHERE host = 'a' AND time = $1", Type::TIMESTAMPTZ, |n| {
            Box::new(SystemTime::UNIX_EPOCH + Duration::from_secs(n.into()))
        }),
    ];
    for (rows, declared, parameter) in typed {
        let (query, before) = (format!("SELECT v FROM {rows}"), hits(&server));
        let statement = client.prepare_typed(&query, &[declared]).await.unwrap();
        for n in 0..6 {
            let found = client.query_one(&statement, &[parameter(n).as_ref()]).await.unwrap();
            assert_eq!(found.get::<_, i64>(0), i64::from(n), "{query}");
        }
        assert_eq!(hits(&server) - before, 4.0, "{query}");
    }
    for rows in
        ["time = '1970-01-01 00:00:0{n}Z'::timestamptz", "v = {n} AND time < now() - INTERVAL '1h'"]
    {
        let before = hits(&server);
        for n in (0..6).map(|n| n.to_string()) {
            let query =
                format!("SELECT v FROM cpu WHERE host = 'a' AND {}", rows.replace("{n}", &n));
            assert_eq!(lines(&client, &query).await, [[n]], "{query}");
        }
        assert_eq!(hits(&server) - before, 4.0, "{rows}");
    }
    // The time now is that of each query.
    let recent =
        "SELECT v FROM cpu WHERE host = 'b' AND time <= now() AND time > now() - INTERVAL '1h'";
    for n in 1..6 {
        lines(&client, &format!("INSERT INTO cpu VALUES (now(), 'b', {n})")).await;
        assert_eq!(lines(&client, recent).await.len(), n);
    }
}

#[tokio::test]
async fn a_condition_on_parameters_alone_decides_anew_each_time() {
    let dir = tempfile::tempdir().unwrap();
    let server = Server::start(dir.path());
    let client = connect(server.port).await.unwrap();
    lines(&client, "CREATE TABLE cpu (v BIGINT, TAGS(host)); INSERT INTO cpu VALUES (1, 'a', 1)")
        .await;
    for condition in [
        "$1::bool",
        "$1::bool OR false",
        "$1 = true",
        "count(*) >= 0 AND $1::bool",
        "($1::bool AND count(*) > 5) OR ($1::bool AND count(*) < 5)",
    ] {
        let query = format!("SELECT count(*) FROM cpu WHERE host = 'a' HAVING {condition}");
        for holds in [true, false].repeat(3) {
            let rows = client.query(&query, &[&holds]).await.unwrap();
            assert_eq!(rows.len(), usize::from(holds), "{query} with {holds}");
        }
    }
}

#[test]
fn selective_statements_give_the_rows_of_postgresql_and_read_about_as_few() {
    crate::clients::unittest("plans/access_paths.py", &[]);
}

#[test]
fn scans_that_decode_fields_late_give_the_rows_of_postgresql() {
    crate::clients::unittest("plans/late_fields.py", &[]);
}

#[test]
fn joins_and_ors_read_only_the_ranges_of_their_keys() {
    crate::clients::unittest("plans/lookup_joins.py", &["Lookups"]);
}

#[test]
fn joins_and_sorts_give_the_right_rows_when_memory_is_short() {
    crate::clients::unittest("plans/small_pool.py", &["Joins"]);
}

#[test]
fn groupings_and_sorts_that_exceed_the_memory_spill_and_end() {
    crate::clients::unittest("plans/small_pool.py", &["Groups", "Sorts"]);
}

#[test]
fn random_queries_give_the_rows_of_postgresql_with_a_small_pool() {
    crate::clients::unittest("clients/random_plans.py", &["40", "--pool=8"]);
}

#[test]
fn branches_of_filters_narrow_series_and_lose_no_row() {
    crate::clients::unittest("plans/key_ranges.py", &["Series"]);
}

#[test]
fn series_are_read_at_both_ends_and_indexes_in_batches() {
    crate::clients::unittest("plans/key_ranges.py", &["Ends", "Indexes"]);
}

#[test]
fn explain_reads_no_rows_and_estimates_spare_hopeless_lookups() {
    crate::clients::unittest("plans/estimates.py", &["Explain", "Lookups"]);
}

#[test]
fn the_first_rows_of_an_order_need_few_rows_of_either_kind_of_table() {
    crate::clients::unittest("plans/first_rows.py", &["FirstRows"]);
}

#[test]
fn joins_by_newest_times_and_on_shapes_test_few_rows() {
    crate::clients::unittest("plans/lookup_joins.py", &["ManyRows", "Areas"]);
}

#[test]
fn an_or_and_a_case_take_a_branch_for_each_row_of_a_batch() {
    crate::clients::unittest("plans/long_expressions.py", &[]);
}

#[test]
fn repeated_statements_and_routines_are_prepared_once() {
    crate::clients::unittest("plans/prepared_plans.py", &["Counters"]);
}

#[test]
fn cached_and_fresh_runs_agree_under_random_ddl_revoke_and_set() {
    crate::clients::unittest("plans/prepared_plans.py", &["Staleness"]);
}

#[test]
fn parameters_get_the_types_that_postgresql_infers() {
    crate::clients::unittest("plans/prepared_plans.py", &["BesidePostgres"]);
}

#[test]
fn a_repeated_text_is_parsed_once_and_answers_as_a_new_one() {
    crate::clients::unittest("plans/repeated_texts.py", &[]);
}
