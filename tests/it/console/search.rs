//! Searching for a national number.

use nuncio::domain::policy::Policy::AtMostOnce;

use super::ConsoleClient;
use super::rows::{Parked, park};
use crate::harness::console::address;
use crate::harness::{Channel, Supports, World};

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
