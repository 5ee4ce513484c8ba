//! The search box, the suppression page's reading of a number, and the link from a message to its recipient.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::json;

use super::rows::{Parked, park};
use super::{ConsoleClient, config};
use crate::harness::console::address;
use crate::harness::{Channel, Supports, World, wait_until};

#[tokio::test(flavor = "multi_thread")]
async fn a_search_tries_the_channels_regions_but_resending_and_erasing_never_guess() {
    let world = World::new().await;
    let channel =
        Channel::new("sms", AtMostOnce, Supports::Nothing).setting("regions = ['GB', 'DE']");
    let mut config = world.config().channel(channel);
    config.end = "[console]\nlisten = '127.0.0.1:0'".into();
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let search = async || console.get("/find?q=020+7946+0018", &[]).await.text;
    assert!(search().await.contains("has no messages in any"));

    park(&world, "timeout", &[Parked::new("london")]).await;
    assert!(search().await.contains("<h1>+442079460018</h1>"));
    for (line, is_found) in [
        ("find 02079460018", true),
        ("forget 02079460018 --reason asked --by ann --yes", false),
        (
            "resolve --channel sms --to 02079460018 --resend --reason asked --by ann --dry-run",
            false,
        ),
    ] {
        let exit = world
            .nuncio(&config, &Vec::from_iter(line.split(' ')))
            .await;
        assert_eq!(
            (exit.code == Some(0), exit.stderr.contains("country code")),
            (is_found, !is_found),
            "{exit:?}"
        );
    }

    let german = Parked {
        to: "+492079460018".into(),
        ..Parked::new("other")
    };
    park(&world, "timeout", &[german]).await;
    assert!(search().await.contains("has messages in GB and DE"));
}

#[tokio::test(flavor = "multi_thread")]
async fn the_suppression_page_opts_out_whom_the_search_finds_or_asks_for_the_country() {
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .setting("default_region = 'GB'")
        .setting("regions = ['GB', 'FR']");
    let mut config = world.config().channel(channel);
    config.end = "[console]\nlisten = '127.0.0.1:0'".into();
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let cookie = console.log_in("ann").await;
    let ann = [("cookie", &*cookie)];
    let page = console.get("/suppression", &ann).await;
    let opt_out = async |reason: &str| {
        let form = [
            ("form", page.csrf_token()),
            ("to", "06 12 34 56 01"),
            ("reason", reason),
        ];
        console.submit("/suppression/add", &ann, &form).await
    };
    let park_to = async |to: &str| {
        let row = Parked {
            to: to.into(),
            ..Parked::new(to)
        };
        park(&world, "timeout", &[row]).await;
    };

    let question = opt_out("called").await;
    assert_eq!(question.status, 400);
    for expected in ["give its “Region”", "value=\"06 12 34 56 01\""] {
        assert!(question.text.contains(expected), "{}", question.text);
    }
    park_to("+33612345601").await;
    let without_reason = opt_out(" ").await.text;
    for expected in ["The reason", "value=\"06 12 34 56 01\"", "name=\"reason\""] {
        assert!(without_reason.contains(expected), "{without_reason}");
    }
    let added = opt_out("called").await.text;
    assert!(
        added.contains("Added.") && added.contains("<h2>+3361"),
        "{added}"
    );
    let found = console.get("/find.json?q=0612345601", &[]).await.json();
    assert_eq!(
        (&found["to"], &found["suppressed"]),
        (&json!("+33612345601"), &json!(true))
    );

    park_to("+44612345601").await;
    let question = console
        .submit("/suppression", &ann, &[("to", "06 12 34 56 01")])
        .await
        .text;
    assert!(question.contains("has messages in FR and GB"), "{question}");
    process.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_search_finds_a_quarantined_message_by_recipient_and_key_and_says_when_it_was_dropped()
{
    let world = World::new().await;
    let channel = Channel::new("sms", AtMostOnce, Supports::Nothing)
        .setting("regions = ['GB', 'DE', 'FR', 'AT']");
    let mut config = world.config().channel(channel);
    config.end = "[console]\nlisten = '127.0.0.1:0'".into();
    let mut worker = world.start_with_roles(&config, "worker,console").await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let invalid =
        json!({ "key": "login/7", "to": "+447700900206", "text": "918273", "send_at": "soon" });
    world.publisher(&config).await.json("sms", &invalid).await;
    let search = async |text: &str| console.submit("/find", &[], &[("q", text)]).await.text;
    wait_until("its key is found", async || {
        search("login/7")
            .await
            .contains("<h1>In quarantine</h1>")
            .then_some(())
    })
    .await;
    let person = search("07700 900206").await;
    assert!(
        person.contains("<h1>+447700900206</h1>") && person.contains("<h2>In quarantine"),
        "{person}"
    );
    assert!(search("918273").await.contains("Nothing found"));

    let drop = [
        "quarantine",
        "drop",
        "1",
        "--reason",
        "invalid",
        "--by",
        "ann",
    ];
    assert_eq!(world.nuncio(&config, &drop).await.code, Some(0));
    let dropped = search("login/7").await;
    assert!(
        dropped.contains("was dropped from quarantine") && !dropped.contains("not have reached"),
        "{dropped}"
    );
    worker.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_recipients_page_has_a_url_without_the_address_that_an_erasure_ends() {
    let world = World::new().await;
    let config = config(&world, "");
    let mut process = world.start_with_roles(&config, "console").await;
    let console = ConsoleClient::new(address(&mut process).await);
    let (to, digits) = ("+442079460018", "2079460018");
    let ids = park(&world, "timeout", &["order-1", to].map(Parked::new)).await;

    let redirect = console.post("/find", &[], &[("q", to)]).await;
    let typed = redirect.header("location");
    let page = console.get(typed, &[]).await.text;
    assert!(
        page.contains("2 notifications") && !typed.contains(digits),
        "{typed}: {page}"
    );

    for (fields, error) in [
        (&[("q", "020 7946 0018")][..], "give its “Region”"),
        (
            &[("q", "020 7946 0018"), ("region", "XX")],
            "“Region” must be",
        ),
    ] {
        let page = console.submit("/find", &[], fields).await.text;
        assert!(
            page.contains(error) && page.contains("value=\"020 7946 0018\""),
            "{page}"
        );
        assert!(!page.contains("--region"), "{page}");
    }

    // A message's page masks its recipient, so the page that it links to must not reveal it.
    let other = Parked {
        to: "+442079460999".into(),
        ..Parked::new("order-2")
    };
    let link = async |id: uuid::Uuid| {
        let page = console.get(&format!("/notifications/{id}"), &[]).await;
        page.link("All messages to this recipient")
    };
    let masked = link(park(&world, "timeout", &[other]).await[0]).await;
    let cookie = console.log_in("ann").await;
    let ann = [("cookie", &*cookie)];
    for accept in ["text/html", "application/json"] {
        let page = console
            .get(&masked, &[ann[0], ("accept", accept)])
            .await
            .text;
        assert!(
            page.contains("order-2") && !page.contains("2079460999"),
            "{page}"
        );
    }
    assert_eq!(
        console
            .get(&masked.replace("/find", "/suppression"), &[])
            .await
            .status,
        404
    );
    let page = console.get(&masked, &ann).await;
    let (_, sealed) = masked.split_once('=').expect("a parameter");
    let form = [
        ("form", page.csrf_token()),
        ("search", sealed),
        ("then", "recipient"),
        ("reason", "called"),
    ];
    let page = console.submit("/suppression/add", &ann, &form).await.text;
    assert!(
        page.contains("On the suppression list") && !page.contains("2079460999"),
        "{page}"
    );

    let form = [
        form[0],
        form[1],
        form[2],
        ("reason", "+442079460999 called"),
    ];
    let page = console
        .submit("/suppression/remove", &ann, &form)
        .await
        .text;
    assert!(
        page.contains("[recipient] called") && !page.contains("2079460999"),
        "{page}"
    );

    let linked = link(ids[0]).await;
    let forget = [
        "forget",
        to,
        "--open=cancel",
        "--reason",
        "asked",
        "--by",
        "ann",
        "--yes",
    ];
    let exit = world.nuncio(&config, &forget).await;
    assert_eq!(exit.code, Some(0), "{exit:?}");
    for url in [typed, &*linked] {
        let page = console.get(url, &[]).await;
        assert!(
            page.status == 410 && !page.text.contains(digits),
            "{}",
            page.text
        );
    }
    process.stop().await;
}
