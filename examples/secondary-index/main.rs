//! Users with a unique secondary index on their email addresses.
//!
//!     cargo run --release -p pontoon --example secondary-index -- DIR set ann ann@example.com
//!     cargo run --release -p pontoon --example secondary-index -- DIR find ann@example.com
//!
//! `user/NAME` holds an address, and `email/ADDRESS` its user's name. Both change in one
//! serializable transaction. If two users claim an address at once, one commits, and the other's
//! closure runs again and finds the address taken.

use std::process::ExitCode;

use pontoon::Embedded;

const USAGE: &str = "usage: secondary-index DIR (set NAME EMAIL | remove NAME | find EMAIL)";

type Result<T> = std::result::Result<T, Box<dyn std::error::Error>>;

#[tokio::main]
async fn main() -> ExitCode {
    let args: Vec<String> = std::env::args().skip(1).collect();
    let args: Vec<&str> = args.iter().map(String::as_str).collect();
    match open_and_run(&args).await {
        Ok(output) => {
            println!("{output}");
            ExitCode::SUCCESS
        }
        Err(error) => {
            eprintln!("{error}");
            ExitCode::FAILURE
        }
    }
}

async fn open_and_run(args: &[&str]) -> Result<String> {
    let [directory, _, ..] = args else { return Err(USAGE.into()) };
    let db = pontoon::open(directory).await?;
    let output = run(&db, &args[1..]).await;
    db.close().await;
    output
}

/// Runs one command, and returns its output.
pub(crate) async fn run(db: &Embedded, command: &[&str]) -> Result<String> {
    match *command {
        ["set", name, email] => update(db, name, Some(email)).await?,
        ["remove", name] => update(db, name, None).await?,
        ["find", email] => return find(db, email).await,
        _ => return Err(USAGE.into()),
    }
    Ok("OK".to_owned())
}

/// Gives the user this address, or removes the user.
async fn update(db: &Embedded, name: &str, email: Option<&str>) -> Result<()> {
    let user_key = format!("user/{name}").into_bytes();
    db.transact(async |txn| {
        if let Some(old_email) = txn.get(&user_key).await? {
            txn.delete(&index_key(old_email));
            txn.delete(&user_key);
        }
        let Some(email) = email else { return Ok(()) };
        // The read sees the deletion above, so a user's own address counts as free.
        if txn.get(&index_key(email)).await?.is_some() {
            // An error discards the transaction's writes: the user keeps the old address.
            return Err(format!("{email} is taken").into());
        }
        txn.put(&index_key(email), name.to_owned());
        txn.put(&user_key, email.to_owned());
        Ok(())
    })
    .await
}

async fn find(db: &Embedded, email: &str) -> Result<String> {
    let name = db.snapshot().await?.get(&index_key(email)).await?;
    Ok(String::from_utf8(name.ok_or(format!("nobody has {email}"))?.into())?)
}

fn index_key(email: impl AsRef<[u8]>) -> Vec<u8> {
    [b"email/", email.as_ref()].concat()
}
