//! Runs `examples/secondary-index`.

#[path = "../../../../../examples/secondary-index/main.rs"]
#[expect(dead_code, reason = "the tests pass the arguments in place of `main`")]
mod example;

use futures_util::future::join_all;
use pontoon::Embedded;

use super::memory;

/// The command's output or error.
async fn run(db: &Embedded, line: &str) -> String {
    let command: Vec<_> = line.split(' ').collect();
    Box::pin(example::run(db, &command)).await.unwrap_or_else(|error| error.to_string())
}

#[tokio::test(flavor = "multi_thread")]
async fn the_index_follows_the_users() {
    let db = memory().await;
    for (line, output) in [
        ("set ann a@x", "OK"),
        ("set ann a@x", "OK"),
        ("set bob b@x", "OK"),
        ("set bob a@x", "a@x is taken"),
        ("find b@x", "bob"),
        ("set ann c@x", "OK"),
        ("find a@x", "nobody has a@x"),
        ("find c@x", "ann"),
        ("remove ann", "OK"),
        ("set bob c@x", "OK"),
    ] {
        assert_eq!(run(&db, line).await, output, "{line}");
    }
    let pairs = db.snapshot().await.unwrap().scan(b"", b"", 10).await.unwrap();
    let keys: Vec<_> = pairs.into_iter().map(|pair| pair.key).collect();
    assert_eq!(keys, ["email/c@x", "user/bob"]);
    db.close().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn one_of_concurrent_claims_gets_an_address() {
    let db = memory().await;
    let claims: Vec<_> = (0..8).map(|user| format!("set {user} a@x")).collect();
    let mut outputs = join_all(claims.iter().map(|claim| run(&db, claim))).await;
    let winner = run(&db, "find a@x").await.parse().unwrap();
    assert_eq!(outputs.remove(winner), "OK");
    assert_eq!(outputs, ["a@x is taken"; 7]);
    db.close().await;
}
