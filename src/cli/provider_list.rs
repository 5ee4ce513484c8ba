//! `nuncio providers` without a subcommand: the table of supported services, and the providers that are avoided.

use std::time::Duration;

use comfy_table::ContentArrangement;
use serde::Serialize;

use nuncio_config::{ConfiguredNames, Outline};
use nuncio_health::findings::HealthFinding;
use nuncio_ledger::Ledger;
use nuncio_ops::outages::Outages;
use nuncio_output::table::table;
use nuncio_output::terminal::print_stderr;
use nuncio_provider::SERVICES;
use nuncio_provider::guarantees::{HEADER, ServiceSummary, row};
use nuncio_toml::ConfigErrors;

/// The table needs no database, so it does not wait long for one.
const LEDGER_TIMEOUT: Duration = Duration::from_secs(5);

#[derive(Serialize)]
struct ServiceJson<'a> {
    #[serde(flatten)]
    summary: ServiceSummary,
    /// Of the configured providers of this kind. `None` if the ledger was not read.
    avoided: Option<Vec<&'a HealthFinding>>,
}

/// `outline` is `None` if there is no configuration file.
pub(super) async fn run(json: bool, outline: Option<Result<Outline, ConfigErrors>>) -> String {
    let Some(outline) = outline else {
        return render(json, &ConfiguredNames::default(), None);
    };
    let read = async {
        let outline = outline.map_err(|errors| anyhow::anyhow!("{errors}"))?;
        let ledger = Ledger::open(&outline)?;
        let outages = tokio::time::timeout(LEDGER_TIMEOUT, Outages::read(&ledger)).await;
        let outages = outages.map_err(|_| anyhow::anyhow!("the database did not respond"))??;
        anyhow::Ok(render(
            json,
            &outline.names,
            Some(&nuncio_health::findings::providers::avoided::findings(
                &outages,
                &outline.names,
            )),
        ))
    };
    read.await.unwrap_or_else(|error| {
        print_stderr(&format_args!(
            "nuncio: cannot check whether a provider is avoided: {error}"
        ));
        render(json, &ConfiguredNames::default(), None)
    })
}

fn render(json: bool, names: &ConfiguredNames, avoided: Option<&[HealthFinding]>) -> String {
    let services = SERVICES.iter().map(|(_, service)| *service);
    if json {
        let kind = |it: &HealthFinding| Some(names.providers.get(it.provider.as_ref()?)?.kind);
        let services = services.map(|service| ServiceJson {
            summary: service.into(),
            avoided: avoided.map(|all| {
                all.iter()
                    .filter(|it| kind(it) == Some(service.name))
                    .collect()
            }),
        });
        return serde_json::to_string(&services.collect::<Vec<_>>()).unwrap_or_default();
    }
    let avoided = avoided.into_iter().flatten();
    let avoided = avoided.map(|it| {
        format!(
            "\n\n{}. {}\nTo use it now: {}",
            it.headline, it.details, it.command
        )
    });
    let mut table = table(HEADER);
    table.set_content_arrangement(ContentArrangement::Dynamic);
    table.add_rows(services.clone().map(row));
    let remarks = services.map(|service| format!("\n{}: {}", service.name, service.remark));
    format!(
        "{table}\n\nIf a message is still in doubt after that, the channel's policy decides: at-most-once parks \
         it for an operator, at-least-once resends it and counts a possible duplicate.\n{}",
        remarks.chain(avoided).collect::<String>()
    )
}

#[test]
fn every_service_is_listed() {
    let run = |json| render(json, &ConfiguredNames::default(), None);
    let text = run(false);
    for (name, service) in SERVICES {
        let remark = format!("\n{name}: {}", service.remark);
        assert!(text.contains(&remark), "{name}");
    }
    let json: Vec<serde_json::Value> = serde_json::from_str(&run(true)).expect("JSON");
    assert_eq!(json.len(), SERVICES.len());
}
