//! The kustomize base, built with kustomize and checked as a pod would see it.

use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use super::run;
use crate::harness::manual::page;
use crate::harness::tools;

const SECRETS: [(&str, &str); 4] = [
    (
        "NUNCIO_DATABASE_URL",
        "postgres://nuncio@db/nuncio?sslmode=verify-full",
    ),
    ("NUNCIO_AMQP_URL", "amqps://nuncio@broker/nuncio"),
    ("NUNCIO_SUPPRESSION_KEY", "0123456789abcdef0123456789abcdef"),
    ("TWILIO_AUTH_TOKEN", "secret"),
];

/// A new directory with a copy of the base, in `base`.
fn copy_base() -> PathBuf {
    let name = format!("kubernetes-{}", uuid::Uuid::new_v4());
    let directory = Path::new(env!("CARGO_TARGET_TMPDIR")).join(name);
    std::fs::create_dir(&directory).unwrap();
    succeed(
        Command::new("cp")
            .args(["-r", "deploy/kubernetes"])
            .arg(directory.join("base")),
    );
    directory
}

fn succeed(command: &mut Command) -> Vec<u8> {
    let output = run(command);
    assert!(output.status.success(), "{command:?}: {output:?}");
    output.stdout
}

/// Writes `built.yaml`, and returns its objects by kind.
async fn build(directory: &Path) -> Value {
    let built = directory.join("built.yaml");
    let mut kustomize = tools::program("kustomize").await;
    let yaml = succeed(
        kustomize
            .as_std_mut()
            .arg("build")
            .arg(directory.join("base")),
    );
    std::fs::write(&built, yaml).unwrap();
    let to_json = "import json, sys, yaml\n\
        print(json.dumps({it['kind']: it for it in yaml.safe_load_all(open(sys.argv[1]))}))";
    let mut python = tools::python().await;
    serde_json::from_slice(&succeed(
        python.as_std_mut().args(["-c", to_json]).arg(built),
    ))
    .unwrap()
}

/// Writes the ConfigMap's files where the container mounts them, below `root`.
fn mount(objects: &Value, root: &Path) {
    let (pod, config_map) = (
        &objects["Deployment"]["spec"]["template"]["spec"],
        &objects["ConfigMap"],
    );
    for mount in pod["containers"][0]["volumeMounts"].as_array().unwrap() {
        let mut volumes = pod["volumes"].as_array().unwrap().iter();
        let volume = volumes.find(|it| it["name"] == mount["name"]).unwrap();
        if volume["configMap"]["name"] != config_map["metadata"]["name"] {
            continue;
        }
        let directory = below(root, &mount["mountPath"]);
        std::fs::create_dir_all(&directory).unwrap();
        for (name, text) in config_map["data"].as_object().unwrap() {
            std::fs::write(directory.join(name), text.as_str().unwrap()).unwrap();
        }
    }
}

fn below(root: &Path, absolute: &Value) -> PathBuf {
    root.join(absolute.as_str().unwrap().trim_start_matches('/'))
}

#[tokio::test]
async fn the_base_is_valid_for_kubernetes_and_its_mounted_files_pass_check() {
    let directory = copy_base();
    let objects = build(&directory).await;
    let validate = ["-m", "kubernetes_validate", "--strict", "--no-warn"];
    let mut python = tools::python().await;
    succeed(
        python
            .as_std_mut()
            .args(validate)
            .arg(directory.join("built.yaml")),
    );

    mount(&objects, &directory);
    let pod = &objects["Deployment"]["spec"]["template"]["spec"];
    let container = &pod["containers"][0];
    let file = below(&directory, &container["args"][2]);
    let check = ["check", "--offline", "--json", "--config"];
    let report = succeed(
        Command::new(env!("CARGO_BIN_EXE_nuncio"))
            .args(check)
            .arg(&file)
            .envs(SECRETS),
    );
    let report: Value = serde_json::from_slice(&report).unwrap();
    assert_eq!(report["warnings"], json!([]));

    let secret = |name: &str| {
        SECRETS
            .iter()
            .find(|it| it.0 == name)
            .map(|it| it.1.to_owned())
    };
    let config = nuncio::config::load(&file, &secret).unwrap_or_else(|errors| panic!("{errors}"));
    assert_eq!(config.suppression_key.len(), 1);
    assert!(
        config.retention.prune_every.is_some(),
        "nothing would prune"
    );
    let grace = pod["terminationGracePeriodSeconds"]
        .as_u64()
        .map(Duration::from_secs);
    assert!(
        grace > Some(config.shutdown_delay + config.shutdown_grace + Duration::from_secs(2)),
        "Kubernetes would kill a worker that is still draining"
    );
    assert!(
        !config.shutdown_delay.is_zero(),
        "a rollout would refuse requests"
    );
    assert_eq!(
        container["ports"][0],
        json!({ "name": "http", "containerPort": config.http.listen.port() }),
        "the probes use another port"
    );
    let console = config.console.expect("the console is configured");
    let port_forward = format!("port-forward deployment/nuncio {}", console.listen.port());
    for path in ["deploy/kubernetes/nuncio.toml", "docs/operations/deploy.md"] {
        assert!(
            console.listen.ip().is_loopback() && page(path).contains(&port_forward),
            "{port_forward}"
        );
    }
}

#[tokio::test]
async fn an_edit_of_any_file_replaces_the_pods() {
    let directory = copy_base();
    let base = directory.join("base");
    let templates = std::fs::read_dir(base.join("templates")).unwrap();
    let mut before = build(&directory).await;
    for file in templates
        .map(|it| it.unwrap().path())
        .chain([base.join("nuncio.toml")])
    {
        std::fs::write(&file, std::fs::read_to_string(&file).unwrap() + "\n").unwrap();
        let after = build(&directory).await;
        assert_ne!(
            before["Deployment"]["spec"]["template"], after["Deployment"]["spec"]["template"],
            "{file:?}"
        );
        before = after;
    }
}
