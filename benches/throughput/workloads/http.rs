//! Messages that are posted to nuncio's HTTP API, or to the Node handler.

use tokio::time::Instant;

use super::client::Client;
use super::figure::{Figure, Sample};
use super::run::{Run, Setup};
use super::{Subject, peers, varied};

/// This share of the messages is posted first and not measured. It pays for query plans and for Node's compiler.
const WARM_UP_DIVISOR: u64 = 4;

/// Measures from the first post until every message is sent and recorded.
pub(super) async fn measure(
    setup: &Setup<'_>,
    client: Client,
    messages: u64,
) -> anyhow::Result<Sample> {
    let mut run = Run::new(setup).await?;
    let address = run.enable_api()?;
    let warm_up = messages.div_ceil(WARM_UP_DIVISOR);
    let total = warm_up + messages;
    let [warm_up_posts, posts] = [0..warm_up, warm_up..total]
        .map(|numbers| client.prepare(address, &varied::messages(numbers)));

    let mut meter = run.begin().await?;
    if matches!(setup.subject, Subject::Peer(_)) {
        peers::start_handler(&mut run, address, setup.args.concurrency).await?;
    } else {
        run.start_workers(1).await?;
    }
    warm_up_posts.send().await?;
    let start = run.settled(&mut meter, warm_up).await?;
    let first_post = Instant::now();
    posts.send().await?;
    let accept_rate = messages as f64 / first_post.elapsed().as_secs_f64();
    let end = run.settled(&mut meter, total).await?;
    let sample = end
        .per_message(&start, messages)
        .with(Figure::AcceptRate, accept_rate);
    run.finish(meter, total, sample).await
}
