//! Database URLs in files, whose password can be rotated without a restart.

use std::fmt;
use std::sync::Arc;

use percent_encoding::percent_decode_str;
use secrecy::{ExposeSecret as _, SecretString};
use sqlx::postgres::PgConnectOptions;
use url::Url;

use crate::section::secret_reload::Reloadable;
use crate::section::{Section, secret_file};

/// The file that holds a database URL.
pub struct UrlFile {
    path: String,
    /// The URL at startup.
    url: SecretString,
    /// `None` until it is rotated.
    password: Reloadable<Option<SecretString>>,
}

impl UrlFile {
    /// The file that the section's `url` names, if any. Call this before the key is consumed.
    pub(super) fn read(section: &Section<'_, '_>) -> Option<Arc<Self>> {
        let path = secret_file::path(section.peek("url")?.as_str()?)?.to_owned();
        let url = section.context.files.read(&path).ok()?;
        Some(Arc::new(Self {
            password: Reloadable::new([(path.clone(), url.clone())].into(), None),
            path,
            url,
        }))
    }

    /// The options for a new connection.
    pub(crate) fn with_current_password(&self, options: PgConnectOptions) -> PgConnectOptions {
        match self.password.get() {
            Some(password) => options.password(password.expose_secret()),
            None => options,
        }
    }

    /// Reads the file again. `section` names it in the log.
    pub(crate) fn reload(&self, section: &str) {
        self.password.reload(section, |files| {
            let path = &self.path;
            let password = rotated_password(self.url.expose_secret(), files[path].expose_secret());
            password.map(|new| Some(new.into())).ok_or_else(|| {
                format!("the URL in {path} differs in more than a new password: restart to use it")
            })
        });
    }
}

impl fmt::Debug for UrlFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.path)
    }
}

/// The password of `new`, if nothing else differs. Another user may have another search path, and so another ledger.
fn rotated_password(old: &str, new: &str) -> Option<String> {
    let ((old, _), (new, password)) = (split_password(old)?, split_password(new)?);
    password.filter(|_| old == new)
}

/// As in sqlx, the parameter `password` overrides the one before the host.
fn split_password(url: &str) -> Option<(Url, Option<String>)> {
    let mut url = super::parse_url(url).ok()?;
    let pairs = url.query_pairs().into_owned();
    let (mut passwords, others): (Vec<_>, Vec<_>) = pairs.partition(|(name, _)| name == "password");
    let inline = url
        .password()
        .map(|text| percent_decode_str(text).decode_utf8_lossy().into_owned());
    // Fails only without a host, where there is no such password.
    let _ = url.set_password(None);
    url.query_pairs_mut().clear().extend_pairs(others);
    Some((url, passwords.pop().map(|(_, value)| value).or(inline)))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_password_is_rotated_in_a_url_without_a_host() {
        let url = |login| format!("postgresql://{login}@/shop?host=/cloudsql/p:r:i");
        let rotated = ["ann:new", "bob:new"].map(|it| rotated_password(&url("ann:old"), &url(it)));
        assert_eq!(rotated, [Some("new".to_owned()), None]);
    }

    #[test]
    fn a_password_is_taken_only_if_nothing_else_has_changed() {
        for (new, expected) in [
            ("ann:n%2Fw@db/shop?sslmode=require", Some("n/w")),
            ("ann:old@db/shop?sslmode=require", Some("old")),
            ("ann:old@db/shop?password=new&sslmode=require", Some("new")),
            ("ann@db/shop?sslmode=require", None),
            ("bob:new@db/shop?sslmode=require", None),
            ("ann:new@db/shop?sslmode=require&user=bob", None),
            ("ann:new@db:6432/shop?sslmode=require", None),
            ("ann:new@db/other?sslmode=require", None),
            ("ann:new@db/shop", None),
            ("ann:n/w@db/shop?sslmode=require", None),
        ] {
            let old = "postgres://ann:old@db/shop?sslmode=require";
            let password = rotated_password(old, &format!("postgres://{new}"));
            assert_eq!(password.as_deref(), expected, "{new}");
        }
    }
}
