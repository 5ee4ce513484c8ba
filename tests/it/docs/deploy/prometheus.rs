//! A real Prometheus that scrapes a worker.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::process::{Command, Stdio};

use serde_json::Value;
use tokio::process::Child;
use url::Url;

use crate::harness::{Http, wait_until};

/// The path of `promtool` or `prometheus`.
pub fn program(name: &str) -> PathBuf {
    let script = concat!(env!("CARGO_MANIFEST_DIR"), "/scripts/prometheus");
    let found = Command::new(script).stderr(Stdio::inherit()).output();
    let found = found.expect("the script can be run");
    assert!(found.status.success(), "there is no Prometheus");
    let folder = String::from_utf8(found.stdout).expect("a path");
    PathBuf::from(folder.trim()).join(name)
}

/// Ended when it is dropped, with its folder.
pub struct Prometheus {
    _child: Child,
    address: String,
    http: Http,
    folder: PathBuf,
}

impl Prometheus {
    /// Starts one that scrapes a worker every second, and evaluates the rules of deploy/alerts.yaml as often.
    pub async fn scraping(worker: SocketAddr) -> Self {
        let folder =
            PathBuf::from(env!("CARGO_TARGET_TMPDIR")).join(format!("prometheus-{worker}"));
        std::fs::create_dir_all(&folder).expect("a folder can be made");
        let settings = format!(
            "global: {{ scrape_interval: 1s, evaluation_interval: 1s }}\n\
             rule_files: [{}/deploy/alerts.yaml]\n\
             scrape_configs: [{{ job_name: nuncio, static_configs: [{{ targets: [\"{worker}\"] }}] }}]\n",
            env!("CARGO_MANIFEST_DIR")
        );
        let (file, log) = (folder.join("prometheus.yml"), folder.join("log"));
        std::fs::write(&file, settings).expect("a file can be made");
        let child = tokio::process::Command::new(program("prometheus"))
            .arg("--config.file")
            .arg(&file)
            .arg("--storage.tsdb.path")
            .arg(folder.join("data"))
            .arg("--web.listen-address=127.0.0.1:0")
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .stderr(std::fs::File::create(&log).expect("a file can be made"))
            .kill_on_drop(true)
            .spawn()
            .expect("it can be started");
        let address = wait_until("Prometheus listens", async || {
            let log = std::fs::read_to_string(&log).ok()?;
            let (_, rest) = log.split_once("msg=\"Listening on\" address=")?;
            Some(rest.lines().next()?.to_owned())
        })
        .await;
        Self {
            _child: child,
            address,
            http: Http::new(),
            folder,
        }
    }

    /// What its interface answers, if it is ready.
    pub async fn ask(&self, path: &str, parameters: &[(&str, &str)]) -> Option<Value> {
        let url = format!("http://{}/api/v1/{path}", self.address);
        let url = Url::parse_with_params(&url, parameters).expect("a URL");
        let answer = self.http.get(url.as_str()).await;
        assert_ne!(answer.status, 400, "{parameters:?}: {}", answer.text);
        (answer.status == 200).then(|| answer.json()["data"].clone())
    }

    /// Waits until a query has a result.
    pub async fn finds(&self, query: &str) {
        wait_until(&format!("Prometheus finds {query}"), async || {
            let data = self.ask("query", &[("query", query)]).await?;
            let found = data["result"].as_array()?;
            (!found.is_empty()).then_some(())
        })
        .await;
    }
}

impl Drop for Prometheus {
    fn drop(&mut self) {
        let _ = std::fs::remove_dir_all(&self.folder);
    }
}
