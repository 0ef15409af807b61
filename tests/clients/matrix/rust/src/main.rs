//! tokio-postgres and sqlx. Prints the steps that a client has passed: see `tests/clients/matrix.py`.

use std::time::{Duration, SystemTime};

use sqlx::{Column, Executor};
use tokio_postgres::binary_copy::BinaryCopyInWriter;
use tokio_postgres::types::Type;

type Outcome = Result<(), Box<dyn std::error::Error>>;

const COLUMNS: &str = "(time timestamptz, host text, v float8, n bigint, PRIMARY KEY (time, host))";
/// 2026-01-01.
const START_SECONDS: i64 = 1_767_225_600;

#[tokio::main(flavor = "current_thread")]
async fn main() -> Outcome {
    let arguments: Vec<String> = std::env::args().collect();
    match arguments[1].as_str() {
        "sqlx" => with_sqlx(&arguments[2]).await,
        _ => with_tokio_postgres(&arguments[2]).await,
    }
}

async fn with_tokio_postgres(url: &str) -> Outcome {
    let time = |i: i64| SystemTime::UNIX_EPOCH + Duration::from_secs((START_SECONDS + i) as u64);
    let (db, connection) = tokio_postgres::connect(url, tokio_postgres::NoTls).await?;
    tokio::spawn(connection);
    println!("connect");
    db.batch_execute(&format!("CREATE TABLE tokio_postgres {COLUMNS}")).await?;
    println!("create");
    let types = [Type::TIMESTAMPTZ, Type::TEXT, Type::FLOAT8, Type::INT8];
    let sink = db.copy_in("COPY tokio_postgres FROM STDIN BINARY").await?;
    let mut copy = std::pin::pin!(BinaryCopyInWriter::new(sink, &types));
    for i in 0..100 {
        copy.as_mut().write(&[&time(i), &format!("h{}", i % 2), &(i as f64 / 2.0), &i]).await?;
    }
    assert_eq!(copy.finish().await?, 100);
    println!("load");
    let query = db.prepare("SELECT * FROM tokio_postgres WHERE host = $1 AND time >= $2").await?;
    let row = db.query_one(&query, &[&"h1", &time(98)]).await?;
    assert_eq!((row.get(0), row.get(2), row.get(3)), (time(99), 49.5, 99_i64));
    println!("query");
    assert!(query.columns().iter().map(|column| column.type_()).eq(&types));
    let class = "SELECT oid, relkind FROM pg_class WHERE relname = $1";
    let class = db.query_one(class, &[&"tokio_postgres"]).await?;
    assert_eq!(class.get::<_, i8>(1), b'r' as i8);
    let key = "SELECT conkey FROM pg_constraint WHERE conrelid = $1";
    let key = db.query_one(key, &[&class.get::<_, u32>(0)]).await?;
    assert_eq!(key.get::<_, Vec<i16>>(0), [1, 2]);
    println!("reflect");
    Ok(())
}

async fn with_sqlx(url: &str) -> Outcome {
    let db = sqlx::PgPool::connect(url).await?;
    println!("connect");
    db.execute(format!("CREATE TABLE sqlx {COLUMNS}").as_str()).await?;
    println!("create");
    let mut transaction = db.begin().await?;
    for i in 0..100 {
        let insert = sqlx::query("INSERT INTO sqlx VALUES (to_timestamp($1), $2, $3, $4)");
        let insert = insert.bind((START_SECONDS + i) as f64).bind(format!("h{}", i % 2));
        insert.bind(i as f64 / 2.0).bind(i).execute(&mut *transaction).await?;
    }
    transaction.commit().await?;
    println!("load");
    let query = "SELECT host, v FROM sqlx WHERE n = ANY ($1) ORDER BY time";
    let rows: Vec<(String, f64)> = sqlx::query_as(query).bind([2_i64, 99]).fetch_all(&db).await?;
    assert_eq!(rows, [("h0".to_owned(), 1.0), ("h1".to_owned(), 49.5)]);
    println!("query");
    // What the macro `query!` asks while a program is compiled.
    let described = db.describe("SELECT * FROM sqlx WHERE host = $1").await?;
    let types = described.columns().iter().map(|column| column.type_info().to_string());
    assert!(types.eq(["TIMESTAMPTZ", "TEXT", "FLOAT8", "INT8"]));
    assert_eq!([described.nullable(0), described.nullable(2)], [Some(false), Some(true)]);
    println!("reflect");
    Ok(())
}
