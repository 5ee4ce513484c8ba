//! Secret files that change under a running process.

use std::fs;
use std::os::unix::fs::symlink;
use std::sync::{Arc, Mutex};

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::json;

use crate::harness::fake::{Fake, FakeRequest, Reply};
use crate::harness::receipts::{post_as, receipts_url};
use crate::harness::{Channel, Supports, World, wait_until};

/// Whether an event has exactly one signature for each of these keys.
fn is_signed_with(request: &FakeRequest, keys: [&str; 2]) -> bool {
    let [id, at] = ["webhook-id", "webhook-timestamp"].map(|name| request.header(name));
    let signed = [id.as_bytes(), at.as_bytes(), &request.body].join(&b'.');
    let signatures = keys.map(|key| {
        let key = hmac::Key::new(hmac::HMAC_SHA256, key.as_bytes());
        format!("v1,{}", STANDARD.encode(hmac::sign(&key, &signed)))
    });
    request.header("webhook-signature") == signatures.join(" ")
}

#[tokio::test]
async fn changed_files_apply_to_requests_receipts_and_events_and_unusable_ones_warn_once() {
    let world = World::new().await;
    let seen = Arc::new(Mutex::new(Vec::<String>::new()));
    let log = seen.clone();
    let fake = Fake::serve(move |_, request| {
        let mut log = log.lock().unwrap();
        let keys = ["old", "new"].into_iter();
        match request.path.contains("events") {
            true => log.extend(
                keys.filter(|key| is_signed_with(request, [*key, "fix"]))
                    .map(|key| format!("event {key}")),
            ),
            false => log.push(request.header("authorization").to_owned()),
        }
        Reply::json(200, json!({"id": log.len().to_string()}))
    })
    .await;
    let has_seen = async |text: &str| {
        let has = async || {
            seen.lock()
                .unwrap()
                .iter()
                .any(|it| it == text)
                .then_some(())
        };
        wait_until(text, has).await;
    };

    // Kubernetes swaps the link to a directory; Vault renames a file.
    let directory = world.file(&world.config()).with_extension("secrets");
    let mount = |version: &str, token: &str| {
        fs::create_dir_all(directory.join(version)).unwrap();
        fs::write(directory.join(version).join("token"), token).unwrap();
        symlink(version, directory.join("link")).unwrap();
        fs::rename(directory.join("link"), directory.join("data")).unwrap();
    };
    let render = |secret: &str| {
        fs::write(directory.join("temporary"), secret).unwrap();
        fs::rename(directory.join("temporary"), directory.join("webhook")).unwrap();
    };
    mount("1", "first-token\n");
    render("whsec_b2xk");
    let (path, url) = (directory.display(), &fake.url);
    let mut channel = Channel::new("mail", AtMostOnce, Supports::Nothing);
    channel.service = Some(format!(
        "kind = 'http'\nauth.bearer = 'file:{path}/data/token'\nstatuses.delivered = 'ok'\n\
         send = {{ url = '{url}', json = {{ to = '{{{{ to }}}}' }}, answers = [{{ id = '$.id', means = 'accepted' }}] }}\n\
         receipts = {{ id = '$.id', status = '$.status', auth.basic = {{ user = 'u', password = 'file:{path}/data/token' }} }}"
    ));
    let mut config = world.config().channel(channel).receipts();
    config.end = format!(
        "[events]\nexchange = false\n\
         [events.webhook]\nurl = '{url}events'\nsecret = ['file:{path}/webhook', 'whsec_Zml4']"
    );
    let mut worker = world
        .start_with_roles(&config, "worker,receipts,events")
        .await;
    let (publisher, receipts) = (
        world.publisher(&config).await,
        receipts_url(&mut worker).await,
    );
    let receipt = async |password: &str| {
        let body = json!({"id": "1", "status": "ok"}).to_string();
        post_as(&receipts, Some(("u", password)), body).await
    };
    publisher.send("mail", "before").await;
    has_seen("Bearer first-token").await;
    has_seen("event old").await;

    mount("2", "");
    worker.wait_for_log("data/token is empty").await;
    render("whsec_no base64!");
    worker.wait_for_log("expected a base64 secret").await;
    render("whsec_bmV3");
    worker
        .wait_for_log("secrets reloaded section=\"events.webhook\"")
        .await;
    assert_eq!(world.count_log_lines("data/token is empty"), 1);
    assert_eq!(receipt("first-token").await, 200);

    mount("3", "second-token");
    worker
        .wait_for_log("secrets reloaded section=\"providers.mail\"")
        .await;
    assert_eq!(receipt("second-token").await, 200);
    assert_eq!(receipt("first-token").await, 401);
    publisher.send("mail", "after").await;
    has_seen("Bearer second-token").await;
    has_seen("event new").await;
    let log = worker.stop().await.stderr;
    assert!(!log.contains("-token") && !log.contains("bmV3"), "{log}");
}
