//! A client that openapi-python-client generates from the served description.

use nuncio::domain::phase::Phase::Sent;
use tokio::process::Command;

use super::{Application, ROLES, config};
use crate::harness::{World, tools};

const TOOL: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/target/openapi");

const PROGRAM: &str = r#"
import sys
from client import AuthenticatedClient
from client.api.default import find, post
from client.models import Message
client = AuthenticatedClient(sys.argv[1], "secret")
message = Message.from_dict({"key": "k", "to": "+442079460018", "text": "Hi", "metadata": {"order": "42"}})
first, repeat = (post.sync(client=client, body=message) for _ in range(2))
assert (first.duplicate, repeat.duplicate) == (False, True)
assert find.sync(first.id, client=client).key == "k"
"#;

#[tokio::test]
async fn a_client_is_generated_without_warnings_and_posts_a_notification() {
    tools::require("openapi").await;
    let world = World::new().await;
    let config = config(&world);
    let mut worker = world.start_with_roles(&config, ROLES).await;
    let shop = Application::connect(&mut worker, "secret").await;
    let address = shop.address.trim_end_matches("/v1/notifications");
    let directory = world.file(&config).with_extension("client");
    std::fs::create_dir(&directory).unwrap();
    // By default it runs a formatter.
    std::fs::write(directory.join("config.yaml"), "post_hooks: []").unwrap();
    let generate = format!(
        "-m openapi_python_client generate --url {address}/v1/openapi.json --config config.yaml \
         --meta none --output-path client --fail-on-warning"
    );
    for arguments in [generate.split(' ').collect(), vec!["-c", PROGRAM, address]] {
        let mut python = Command::new("python3");
        python.args(arguments).env("PYTHONPATH", TOOL);
        let output = python.current_dir(&directory).output().await.unwrap();
        assert!(output.status.success(), "{output:?}");
    }
    assert_eq!(world.wait_until_terminal(1).await[0].phase, Sent);
    worker.stop().await;
    std::fs::remove_dir_all(directory).unwrap();
}
