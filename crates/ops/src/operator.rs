//! Validates the operator's name and free text before they are stored in the history.

use std::os::unix::fs::MetadataExt as _;
use std::sync::LazyLock;

use nuncio_domain::sanitize::sanitize;

/// The limit of the history's `actor` column.
const MAX_NAME_CHARS: usize = 80;
/// Enough for a reason and a link, not for an email thread.
const MAX_TEXT_CHARS: usize = 500;

/// Validates an operator's name.
pub fn name(text: &str) -> Result<String, String> {
    let name = sanitize(text, MAX_NAME_CHARS);
    match &*name {
        "" => Err("must not be empty".to_owned()),
        // The history distinguishes operators from nuncio by these names.
        "worker" | "resolver" | "ledger" => {
            Err(format!("{name:?} is reserved for nuncio's own entries"))
        }
        _ => Ok(name),
    }
}

/// The login name from `/etc/passwd`, for containers and jobs without `$USER`.
pub fn login() -> Option<&'static str> {
    static LOGIN: LazyLock<Option<String>> = LazyLock::new(|| {
        let own = std::fs::metadata("/proc/self").ok()?.uid().to_string();
        login_of(&own, &std::fs::read_to_string("/etc/passwd").ok()?)
    });
    LOGIN.as_deref()
}

/// The operator's name for commands that must also run without one: `given`, `$USER`, the login name or "unknown".
pub fn name_or_unknown(provided: Option<&str>) -> String {
    let user = std::env::var("USER").ok().and_then(|user| name(&user).ok());
    let known = provided.or(user.as_deref()).or(login());
    known.unwrap_or("unknown").to_owned()
}

fn login_of(id: &str, accounts: &str) -> Option<String> {
    let accounts = accounts
        .lines()
        .map(|line| line.split(':').collect::<Vec<_>>());
    let mut own = accounts.filter(|account| account.get(2) == Some(&id));
    name(own.next()?[0]).ok()
}

/// The flag that a suggested command needs if the operator's name cannot be detected.
pub fn by_flag_hint() -> &'static str {
    let user = std::env::var_os("USER");
    match user.is_some_and(|user| !user.is_empty()) || login().is_some() {
        true => "",
        false => " --by NAME",
    }
}

/// Validates a reason or a proof.
pub fn text(text: &str) -> Result<String, String> {
    let cleaned = sanitize(text, usize::MAX);
    match cleaned.chars().count() {
        0 => Err("must not be empty".to_owned()),
        1..=MAX_TEXT_CHARS => Ok(cleaned),
        length => Err(format!(
            "has {length} characters; at most {MAX_TEXT_CHARS} are allowed"
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_account_is_found_by_its_exact_uid() {
        let accounts = "root:x:0:0:root:/root:/bin/bash\nann:x:1000:0:Ann:/home/ann:/bin/sh\n+\n";
        assert_eq!(login_of("0", accounts).as_deref(), Some("root"));
        assert_eq!(login_of("1000", accounts).as_deref(), Some("ann"));
        assert_eq!(login_of("100", accounts), None);
        assert_eq!(login_of("7", "worker:x:7:"), None, "nuncio's own name");
    }
}
