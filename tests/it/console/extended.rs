//! Extended email in the console, `explain` and `preview`.

use serde_json::json;

use super::{ConsoleClient, config};
use crate::harness::World;
use crate::harness::console::address;
use crate::harness::fake::{Fake, Reply};

#[tokio::test(flavor = "multi_thread")]
async fn extended_content_is_shown_wherever_other_content_is() {
    let world = World::new().await;
    let ses = Fake::serve(|_, _| Reply::text(500, "")).await;
    let mut config = config(&world, "");
    config.end += &format!(
        "[channels.mail]\nkind = \"email\"\npolicy = \"at-most-once\"\nproviders = [\"ses\"]\nqueue = \"{}\"\n\
         from = \"shop@example.com\"\n[providers.ses]\nkind = \"ses\"\nregion = \"eu-west-1\"\n\
         access_key_id = \"hush-id\"\nsecret_access_key = \"hush\"\ntest_url = \"{}\"\n",
        config.queue("mail"),
        ses.url
    );
    let message = json!({
        "key": "k", "to": "ann@example.org", "cc": "bob@example.org", "text": "Hello",
        "headers": { "Sender": "robot@example.com" }, "send_at": "2999-01-01T00:00:00Z",
        "calendar": "BEGIN:VCALENDAR\r\nMETHOD:REQUEST\r\nSUMMARY:Standup\r\nEND:VCALENDAR\r\n",
    });
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    world.publisher(&config).await.json("mail", &message).await;
    let row = world.wait_for_row("scheduled", "mail", "k", |_| true).await;

    let cookie = console.log_in("Ann B.").await;
    let ann = [("cookie", &*cookie)];
    let path = format!("/notifications/{}", row.id);
    let hidden = console.get(&path, &ann).await;
    let form = [("form", hidden.csrf_token())];
    let page = console.post(&format!("{path}/content"), &ann, &form).await;
    let explain = [
        "explain",
        "--channel",
        "mail",
        "k",
        "--content",
        "--by",
        "ann",
    ];
    let explained = world.nuncio(&config, &explain).await;
    let body = message.to_string();
    let preview = ["preview", "--channel", "mail", "--json-body", &body];
    let previewed = world.nuncio(&config, &preview).await;
    for part in ["bob@example.org", "robot@example.com", "SUMMARY:Standup"] {
        assert!(!hidden.text.contains(part), "{part}");
        assert!(page.text.contains(part), "{part}: {}", page.text);
        assert!(explained.stdout.contains(part), "{part}: {explained:?}");
        assert!(previewed.stdout.contains(part), "{part}: {previewed:?}");
    }
    let bob = world.row("mail", &format!("copy:{}:2", row.id)).await;
    let page = console
        .get(&format!("/notifications/{}", bob.id), &ann)
        .await;
    assert!(page.text.contains("<dt>message key</dt>"), "{}", page.text);
    for (path, expected) in [
        ("/find?q=k", "<small>of k</small>"),
        ("/find?q=bob@example.org", "<small>of k</small>"),
        ("/list?phase=queued", "<small>of k</small>"),
        ("/find?q=1@example.org", "not found by its Message-ID"),
    ] {
        let page = console.get(path, &ann).await;
        assert!(page.text.contains(expected), "{path}: {}", page.text);
    }
    worker.stop().await;
}
