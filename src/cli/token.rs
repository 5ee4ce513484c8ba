//! `nuncio token`.

use serde_json::json;

use nuncio_engine::http::auth::{generate_token, hash_token};
use nuncio_output as output;
use nuncio_toml::values;

/// Generate a token for an application that uses the HTTP API or SMTP, or for a console user.
#[derive(clap::Args, Debug)]
pub struct TokenArgs {
    /// The name of the application or user.
    #[arg(value_parser = |name: &str| values::name(name).map(|()| name.to_owned()))]
    name: Option<String>,
    /// Generate a console token with this role: `read` is read-only, `act` can also make changes.
    #[arg(long, value_name = "ROLE", value_parser = ["read", "act"])]
    console: Option<String>,
    /// Print JSON.
    #[arg(long)]
    json: bool,
}

/// Returns a new token and the configuration entry for it.
pub fn run(args: &TokenArgs) -> String {
    let token = generate_token();
    let hash = hex::encode(hash_token(&token));
    let (owner, section, example, role) = match &args.console {
        Some(role) => ("user", "console", "ann", format!("\nrole = \"{role}\"")),
        None => ("application", "intake", "shop", String::new()),
    };
    let name = args.name.as_deref().unwrap_or(example);
    let entry = format!("[{section}.tokens.{name}]\nsha256 = \"{hash}\"{role}");
    if args.json {
        let report = json!({ "token": token, "sha256": hash, "configuration": entry });
        return output::json::print(&report).trim_end().to_owned();
    }
    let entry = entry.replace('\n', "\n  ");
    format!(
        "Token for the {owner} (shown only once):\n  {token}\n\nAdd this to nuncio's configuration:\n  {entry}"
    )
}
