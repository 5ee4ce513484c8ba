//! `nuncio check` on every file that the manual offers for production.

use serde_json::Value;

use super::blocks;
use super::first_steps::shell;
use crate::docs::references::page;

#[tokio::test]
async fn no_file_for_production_lacks_a_protection() {
    let directory = std::path::Path::new(env!("CARGO_TARGET_TMPDIR"));
    let checklist = page("docs/get-started/production.md");
    let init = blocks(checklist, "sh")[0].lines().next().unwrap();
    let written = shell(directory, &format!("{init} --print"), &[])
        .await
        .stdout;
    let written = String::from_utf8(written).unwrap() + &blocks(checklist, "toml").concat();
    let (_, manifest) = page("deploy/kubernetes.yaml")
        .split_once("nuncio.toml: |\n")
        .unwrap();
    let first_block = |path| blocks(page(path), "toml")[0];
    let variables = [
        ("NUNCIO_SUPPRESSION_KEY", "k".repeat(32)),
        (
            "NUNCIO_DATABASE_URL",
            "postgresql://ann:pw@/nuncio?host=/cloudsql/p:r:i".to_owned(),
        ),
    ];
    let files: [(&str, &[&str]); 6] = [
        // The page says so too: only the account's owner can create a stream for codes.
        (&written, &["move email-codes to a second provider"]),
        (first_block("README.md"), &[]),
        (first_block("docs/guides/platforms.md"), &[]),
        (first_block("docs/operations/deploy.md"), &[]),
        (manifest.split_once("\n---\n").unwrap().0, &[]),
        (page("examples/nuncio.toml"), &[]),
    ];
    for (text, expected) in files {
        std::fs::write(directory.join("production.toml"), text).unwrap();
        let check = "nuncio check --config production.toml --offline --without-secrets --json";
        let output = shell(directory, check, &variables).await;
        assert!(output.status.success(), "{output:?}\n{text}");
        let report: Value = serde_json::from_slice(&output.stdout).unwrap();
        let warnings = report["warnings"].as_array().unwrap();
        assert_eq!(warnings.len(), expected.len(), "{warnings:#?}\n{text}");
        for (warning, part) in warnings.iter().zip(expected) {
            assert!(warning.to_string().contains(part), "{warning}");
        }
    }
}
