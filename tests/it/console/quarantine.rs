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

#[tokio::test]
async fn a_drop_applies_to_the_listed_messages_reports_what_became_of_each_and_can_be_repeated() {
    let world = World::new().await;
    let mut process = world.start_with_roles(&config(&world, ""), "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    execute(
        &world,
        "insert into quarantine (queue, reason, detail, body, body_size, body_sha256, digest, state)
         select 'q', 'not_json', 'hint', '', 0, sha256(''), sha256(n::text::bytea),
            case n when 1 then 'released' else 'held' end
         from generate_series(1, 4) n",
    )
    .await;
    let cookie = console.log_in("ann").await;
    let ann = [("cookie", &*cookie)];
    let list = console.get("/quarantine?decided=yes", &ann).await;
    let filtered = list.link("<strong>not_json");
    assert_eq!(filtered, "/quarantine?reason=not_json&decided=yes");
    let (token, reason) = (("form", list.csrf_token()), ("reason", "ticket 7"));

    let page = console
        .submit("/quarantine/1/drop", &ann, &[token, reason])
        .await
        .text;
    assert!(
        page.contains("1 was not dropped: it is already released."),
        "{page}"
    );
    let form = [token, ("id", "2"), ("id", "3"), ("then", &filtered), reason];
    let page = console
        .submit("/quarantine/drop", &ann, &form[..4])
        .await
        .text;
    assert!(
        page.contains("The reason") && page.contains(r#"name="id" value="3""#),
        "{page}"
    );
    for _ in 0..2 {
        let page = console.submit("/quarantine/drop", &ann, &form).await.text;
        for expected in [
            ">Dropped 2 messages.<",
            "with reason <strong>not_json",
            "Drop message 4",
        ] {
            assert!(page.contains(expected), "{expected}: {page}");
        }
    }
    process.stop().await;
}
