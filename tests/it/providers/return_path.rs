//! The `return_path` of an SMTP provider.

use nuncio::domain::policy::Policy::AtMostOnce;
use nuncio::domain::send::outcome::{NotSent, Outcome};

use super::smtp::{Relay, with_settings};
use crate::harness::{Channel, SmtpClient, Supports, World};

const FROM: &str = "author@example.com";
const VERP: &str = "list-bounces+ann=example.org@example.com";
const SUBMITTED: &str = "return_path = \"submitted\"";
const FIXED: &str = "return_path = \"bounces@example.com\"";

#[tokio::test(flavor = "multi_thread")]
async fn the_relay_gets_the_return_path_and_a_retry_with_another_is_a_duplicate() {
    let (world, mut relay) = tokio::join!(World::new(), Relay::start(&["plain"]));
    let email = |id| format!("From: {FROM}\r\nMessage-ID: <{id}@example.com>\r\n\r\nHi\r\n");
    let url = format!("smtp://127.0.0.1:{}", relay.port);
    let cases = [
        ("", VERP, FROM),
        (FIXED, VERP, "bounces@example.com"),
        (SUBMITTED, "", FROM),
        (SUBMITTED, VERP, VERP),
    ];
    for (id, (setting, path, expected)) in cases.into_iter().enumerate() {
        let mut config = world.config().channel(Channel {
            kind: "email",
            service: Some(format!(
                "kind = \"smtp\"\nurl = \"{url}\"\nplain = true\n{setting}\n"
            )),
            ..Channel::new("mail", AtMostOnce, Supports::Nothing)
        });
        config.end = "[intake.smtp]\nlisten = \"127.0.0.1:0\"\nchannel = \"mail\"\n".into();
        let mut worker = world.start_with_roles(&config, "worker,intake").await;
        let address = worker.smtp_address(false).await;
        let mut client = SmtpClient::connect(address).await.unwrap();
        for (id, result) in [(id, "queued as"), (0, "duplicate of")] {
            let reply = client
                .send(path, &["ann@example.org"], &email(id))
                .await
                .unwrap();
            assert!(reply.text.contains(result), "{reply:?}");
        }
        assert_eq!(relay.mail().await["from"], expected);
        worker.stop().await;
        // Released workers cannot read a row that has it.
        let stored = "select exists (select from entry where content like '%return_path%')";
        let stored = sqlx::query_scalar::<_, bool>(stored).fetch_one(&world.database.pool);
        assert_eq!(stored.await.unwrap(), expected == VERP);
    }
}

#[tokio::test]
async fn a_return_path_is_not_hashed_and_only_a_submitted_one_is_the_emails_own() {
    let mut hashes = Vec::new();
    for setting in ["", FIXED, SUBMITTED] {
        let mut account = with_settings(25, setting).await;
        let content = &mut account.notification().content;
        content.from = None;
        content.extended.get_or_insert_default().return_path = Some(VERP.into());
        let request = account.request();
        assert_eq!(request.own_sender, setting == SUBMITTED);
        hashes.push(request.hash());
    }
    assert_eq!(hashes, [hashes[0]; 3]);
}

#[tokio::test]
async fn a_refused_fixed_return_path_fails_the_check_and_is_an_account_fault() {
    let relay = Relay::start(&["plain"]).await;
    let mut account = with_settings(relay.port, "return_path = \"boss@example.com\"").await;
    account.notification().content.from = Some(FROM.into());
    let outcome = account.send().await;
    assert!(
        matches!(
            outcome,
            Outcome::NotSent {
                cause: NotSent::Account,
                ..
            }
        ),
        "{outcome:?}"
    );
    let transport = account.provider().adapter.transport().unwrap();
    assert!(transport.test(&[FROM]).await.is_err());
}
