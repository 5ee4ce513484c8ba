//! `nuncio check` on every file that the manual offers for production.

use serde_json::{Value, json};

use super::blocks;
use super::first_steps::shell;
use crate::harness::manual::page;

#[tokio::test]
async fn no_file_for_production_gets_a_warning() {
    let directory = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"));
    let checklist = page("docs/get-started/production.md");
    let init = blocks(checklist, "sh")[0].lines().next().unwrap();
    let written = shell(directory, &format!("{init} --print"), &[])
        .await
        .stdout;
    // The page changes one line, in the first email channel, and appends its blocks.
    let providers = checklist
        .split('`')
        .find(|it| it.starts_with("providers = "));
    let written = String::from_utf8(written).unwrap().replacen(
        r#"providers = ["postmark"]"#,
        providers.unwrap(),
        1,
    ) + &blocks(checklist, "toml").concat();
    let first_block = |path| blocks(page(path), "toml")[0];
    let variables = [
        ("NUNCIO_SUPPRESSION_KEY", "k".repeat(32)),
        (
            "NUNCIO_DATABASE_URL",
            "postgresql://ann:pw@/nuncio?host=/cloudsql/p:r:i".to_owned(),
        ),
    ];
    for text in [
        &written,
        first_block("README.md"),
        first_block("docs/guides/platforms.md"),
        first_block("docs/operations/deploy.md"),
        page("examples/nuncio.toml"),
    ] {
        std::fs::write(directory.join("production.toml"), text).unwrap();
        let check = "nuncio check --config production.toml --offline --without-secrets --json";
        let output = shell(directory, check, &variables).await;
        assert!(output.status.success(), "{output:?}\n{text}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        assert_eq!(report["warnings"], json!([]), "{text}");
    }
}
