//! The list of quarantined messages.

use super::{ConsoleClient, config};
use crate::harness::console::address;
use crate::harness::{World, execute};

#[tokio::test]
async fn the_quarantine_shows_each_hint_once_above_its_messages() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    execute(
        &world,
        "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest)
         select 'q', 'invalid', 'hint ' || n % 2, 'x', 1, sha256('x'), sha256(n::text::bytea) from generate_series(1, 6) n",
    )
    .await;
    let html = console.get("/quarantine", &[]).await.text;
    let groups = html.split("<tbody>").skip(1).map(|group| {
        ["hint 0", "hint 1", "<th scope=\"row\">"].map(|text| group.matches(text).count())
    });
    assert_eq!(Vec::from_iter(groups), [[1, 0, 3], [0, 1, 3]], "{html}");
    process.stop().await;
}
