//! What scripts rely on: JSON results, dry runs and the documented exit codes.

use nuncio::domain::policy::Policy::AtMostOnce;
use serde_json::{Value, json};
use sha2::{Digest as _, Sha256};

use crate::harness::{Channel, Supports, World};

#[tokio::test]
async fn commands_print_json_and_exit_as_the_help_says() {
    let world = World::new().await;
    let mut config = world
        .config()
        .channel(Channel::new("sms", AtMostOnce, Supports::Nothing));
    config.whole = Some(
        config
            .toml()
            .replace("[broker]\n", "[broker]\nenabled = false\n"),
    );
    let run = async |line: &str, code: i32| {
        let arguments: Vec<&str> = line.split(' ').chain(["--json"]).collect();
        let ended = world.nuncio(&config, &arguments).await;
        assert_eq!(ended.code, Some(code), "{line}: {ended:?}");
        serde_json::from_str::<Value>(&ended.stdout).unwrap_or_default()
    };
    let publish = "publish --channel sms --key k --text Hi --yes --to";
    for is_duplicate in [false, true] {
        let report = run(&format!("{publish} +442079460018"), 0).await;
        assert_eq!(report["id"], json!(World::reference("sms", "k")));
        assert_eq!(report["duplicate"], is_duplicate);
    }
    let token = run("token shop", 0).await;
    let hash = hex::encode(Sha256::digest(token["token"].as_str().unwrap_or_default()));
    assert_eq!(
        token["configuration"],
        format!("[intake.tokens.shop]\nsha256 = \"{hash}\"")
    );
    let plan = run("block add +4420 --reason r --by joe --dry-run --yes", 0).await;
    assert_eq!(plan["covers"]["recent_notifications"], 1);
    assert_eq!(plan["blocks"], json!([]));

    run(&format!("{publish} nobody"), 1).await;
    run("prune --batch 0", 2).await;
    run("resume --yes --by joe", 3).await;
    run("cancel k --by joe", 64).await;
    run("cancel k --channel typo --yes --by joe", 64).await;
}
