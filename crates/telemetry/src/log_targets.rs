//! Translates the module paths of 0.9.0 in `RUST_LOG`.
//!
//! A log line's target is the path of its module, which starts with the name of its crate. Until 0.9.0 there was one
//! crate, so a deployment may still ask for `nuncio::worker`, which is now `nuncio_engine::worker`.

/// The former path of each module that has moved, and its present path.
const MOVED: [(&str, &str); 29] = [
    ("nuncio::api", "nuncio_api"),
    ("nuncio::broker", "nuncio_engine::broker"),
    ("nuncio::cli::jobs", "nuncio::jobs"),
    ("nuncio::config", "nuncio_config"),
    ("nuncio::console", "nuncio_console"),
    ("nuncio::domain", "nuncio_domain"),
    ("nuncio::duration", "nuncio_domain::duration"),
    ("nuncio::events", "nuncio_engine::events"),
    ("nuncio::http", "nuncio_engine::http"),
    ("nuncio::import", "nuncio_import"),
    ("nuncio::intake", "nuncio_engine::intake"),
    ("nuncio::ledger", "nuncio_ledger"),
    ("nuncio::lock", "nuncio_runtime::lock"),
    ("nuncio::ops", "nuncio_ops"),
    ("nuncio::outbox", "nuncio_engine::outbox"),
    ("nuncio::output", "nuncio_output"),
    ("nuncio::periodic", "nuncio_runtime::periodic"),
    ("nuncio::provider", "nuncio_provider"),
    ("nuncio::receipts", "nuncio_engine::receipts"),
    ("nuncio::reconnect", "nuncio_runtime::reconnect"),
    ("nuncio::resolver", "nuncio_resolver"),
    ("nuncio::rules", "nuncio_rules"),
    ("nuncio::section", "nuncio_toml"),
    ("nuncio::signals", "nuncio_runtime::signals"),
    ("nuncio::simulation::sandbox", "nuncio_sandbox"),
    ("nuncio::submission", "nuncio_submission"),
    ("nuncio::telemetry", "nuncio_telemetry"),
    ("nuncio::time_zone", "nuncio_domain::time_zone"),
    ("nuncio::worker", "nuncio_engine::worker"),
];

/// Adds a directive for the present path of each module that one of `directives` selects by its former path.
///
/// If two directives have the same target, the later one applies. So translations come first, and among them those of
/// shorter paths.
pub(crate) fn translate(directives: &str) -> String {
    let mut added = Vec::new();
    for directive in directives.split(',') {
        let end = directive.find(['=', '[']).unwrap_or(directive.len());
        let (target, rest) = directive.split_at(end);
        // Targets match by prefix, so a bare `nuncio` already selects every crate.
        if !target.starts_with("nuncio:") {
            continue;
        }
        for (former, present) in MOVED {
            let is_parent = former.starts_with(target);
            if let Some(inner) = target.strip_prefix(former).or(is_parent.then_some("")) {
                added.push((target.len(), format!("{present}{inner}{rest},")));
            }
        }
    }
    added.sort_by_key(|(length, _)| *length);
    let added: String = added.into_iter().map(|(_, it)| it).collect();
    added + directives
}

#[cfg(test)]
mod tests {
    use tracing::Level;
    use tracing_subscriber::filter::Targets;

    use super::*;

    #[test]
    fn a_former_path_selects_the_modules_that_it_selected_in_one_crate() {
        let send = "nuncio_engine::worker::send";
        for (directives, target, is_selected) in [
            ("nuncio=debug", send, true),
            ("nuncio::=debug", send, true),
            ("nuncio::worker", send, true),
            ("warn,nuncio::worker=debug", send, true),
            ("nuncio::worker::send=debug", send, true),
            ("nuncio::worker::due=debug", send, false),
            ("nuncio::broker=debug", send, false),
            ("nuncio=debug,nuncio::worker=off", send, false),
            ("nuncio::worker=off,nuncio::=debug", send, false),
            ("nuncio_engine::worker=debug", send, true),
            (
                "nuncio_engine::worker=off,nuncio::worker=debug",
                send,
                false,
            ),
            ("nuncio::ledger=debug", "nuncio_ledger::pool", true),
            ("nuncio::simulation=debug", "nuncio_sandbox::send", true),
            ("nuncio::cli=debug", "nuncio::jobs::prune", true),
            ("nuncio::cli=debug", "nuncio::cli::list", true),
        ] {
            let filter: Targets = translate(directives).parse().expect("valid directives");
            let selected = filter.would_enable(target, &Level::DEBUG);
            assert_eq!(selected, is_selected, "{target} with {directives}");
        }
    }

    #[test]
    fn a_span_filter_stays_with_its_translated_target() {
        assert_eq!(
            translate("nuncio::api[message]=debug"),
            "nuncio_api[message]=debug,nuncio::api[message]=debug"
        );
    }

    #[test]
    fn every_present_path_is_a_module() {
        for (_, present) in MOVED {
            let (name, module) = present.split_once("::").unwrap_or((present, ""));
            let directory = match name.strip_prefix("nuncio_") {
                Some(name) => format!("crates/{name}/src"),
                None => "src".to_owned(),
            };
            let lib = nuncio_test_files::read(&format!("{directory}/lib.rs"));
            let is_declared = module.is_empty() || lib.contains(&format!("mod {module};"));
            assert!(is_declared, "{present} has moved");
        }
    }
}
