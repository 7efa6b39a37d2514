//! Callers of the Rust original's own client, each with one call at a time, as in
//! `bench/support/awaiting-caller.ts`.
//!
//!     original-client ts|seq http://ADDRESS
//!
//! Each line on stdin, `CALLERS SECONDS`, is a load. The figures are a line of JSON on stdout.

use std::error::Error;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use tsoracle_client::{Client, ClientBuilder, ClientError, RetryPolicy};

/// Only so many callers time their calls and check that numbers rise, as in `awaiting-caller.ts`.
const TIMED_MAX: usize = 64;
const KEY: &str = "0";
/// With the client's default of 2 s, calls of 256 callers fail where the disk is busy, because each
/// waits for the flushes of all calls before it.
const DEADLINE: Duration = Duration::from_secs(60);

#[derive(Clone, Copy)]
enum Method {
    Ts,
    Seq,
}

#[derive(Default)]
struct Calls {
    count: u64,
    latencies_ns: Vec<u64>,
}

#[tokio::main]
async fn main() -> Result<(), Box<dyn Error>> {
    let arguments: Vec<String> = std::env::args().skip(1).collect();
    let (method, endpoint) = match arguments.as_slice() {
        [name, endpoint] if name == "ts" => (Method::Ts, endpoint),
        [name, endpoint] if name == "seq" => (Method::Seq, endpoint),
        _ => return Err("usage: original-client ts|seq http://ADDRESS".into()),
    };
    let patience = RetryPolicy {
        per_attempt_deadline: DEADLINE,
        overall_deadline: DEADLINE,
        ..RetryPolicy::default()
    };
    let builder = ClientBuilder::endpoints(vec![endpoint.clone()]).retry_policy(patience);
    let client = Arc::new(builder.build().await?);
    for line in std::io::stdin().lines() {
        let line = line?;
        let (callers, seconds) = line.split_once(' ').ok_or("a load is CALLERS SECONDS")?;
        println!(
            "{}",
            run(&client, method, callers.parse()?, seconds.parse()?).await?
        );
    }
    Ok(())
}

async fn run(
    client: &Arc<Client>,
    method: Method,
    callers: usize,
    seconds: f64,
) -> Result<String, Box<dyn Error>> {
    let over = Arc::new(AtomicBool::new(false));
    let began = Instant::now();
    let tasks: Vec<_> = (0..callers)
        .map(|index| {
            tokio::spawn(call(
                client.clone(),
                method,
                index < TIMED_MAX,
                over.clone(),
            ))
        })
        .collect();
    tokio::time::sleep(Duration::from_secs_f64(seconds)).await;
    over.store(true, Ordering::Relaxed);
    let mut all = Calls::default();
    for task in tasks {
        let calls = task.await??;
        all.count += calls.count;
        all.latencies_ns.extend(calls.latencies_ns);
    }
    let took = began.elapsed().as_secs_f64();
    all.latencies_ns.sort_unstable();
    let at = |part: f64| {
        let index = (all.latencies_ns.len() as f64 * part) as usize;
        all.latencies_ns
            .get(index)
            .map_or(0.0, |&ns| ns as f64 / 1000.0)
    };
    Ok(format!(
        r#"{{"calls":{},"seconds":{took},"p50Us":{},"p99Us":{}}}"#,
        all.count,
        at(0.5),
        at(0.99)
    ))
}

async fn call(
    client: Arc<Client>,
    method: Method,
    is_timed: bool,
    over: Arc<AtomicBool>,
) -> Result<Calls, ClientError> {
    let mut calls = Calls::default();
    let mut last = None;
    let mut before = Instant::now();
    while !over.load(Ordering::Relaxed) {
        let number = match method {
            Method::Ts => client.get_ts().await?.0,
            Method::Seq => client.get_seq(KEY, 1).await?.start,
        };
        calls.count += 1;
        if !is_timed {
            continue;
        }
        let after = Instant::now();
        calls.latencies_ns.push((after - before).as_nanos() as u64);
        before = after;
        assert!(last < Some(number), "{number} came after {last:?}");
        last = Some(number);
    }
    Ok(calls)
}
