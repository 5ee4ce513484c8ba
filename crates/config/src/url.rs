//! Server URLs: several hosts, unencoded passwords and TLS modes.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;
use secrecy::{ExposeSecret, SecretString};
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use url::{ParseError, Url};

/// Parses a Postgres URL. As in libpq, `sslrootcert=system` trusts the system's CAs and makes `verify-full` the default.
/// libpq rejects an explicit weaker mode; earlier releases connected with it, so it only warns.
pub fn connect_options(url: &str) -> sqlx::Result<PgConnectOptions> {
    let url = with_address_as_host(parse_url(url).map_err(sqlx::Error::config)?);
    let mut options: PgConnectOptions = url.as_str().parse()?;
    if !url
        .query_pairs()
        .any(|(name, _)| name == "statement-cache-capacity")
    {
        // With sqlx's 100, the periodic tasks would displace the statements that send a message.
        options = options.statement_cache_capacity(200);
    }
    let parameter = |names: &[&str], variable: &str| {
        let pairs = url
            .query_pairs()
            .filter(|(name, _)| names.contains(&&**name));
        let value = pairs.last().map(|(_, value)| value.into_owned());
        value.or_else(|| std::env::var(variable).ok())
    };
    let roots = parameter(&["sslrootcert", "ssl-root-cert", "ssl-ca"], "PGSSLROOTCERT");
    if roots.as_deref() != Some("system") {
        return Ok(options);
    }
    // sqlx adds these certificates to the system's.
    let options = options.ssl_root_cert_from_pem(Vec::new());
    Ok(match parameter(&["sslmode", "ssl-mode"], "PGSSLMODE") {
        Some(_) => options,
        None => options.ssl_mode(PgSslMode::VerifyFull),
    })
}

/// Repeats `hostaddr` as `host`, because sqlx uses only that for `.pgpass`, the certificate and the choice of a socket.
fn with_address_as_host(mut url: Url) -> Url {
    let mut pairs = Vec::new();
    for (name, value) in url.query_pairs().into_owned() {
        if name == "hostaddr" {
            pairs.push(("host".to_owned(), value.clone()));
        }
        pairs.push((name, value));
    }
    url.query_pairs_mut().clear().extend_pairs(pairs);
    url
}

/// Parses a server's URL. libpq also allows credentials and a port without a host, as in Cloud SQL's
/// `postgresql://user:password@/db?host=/cloudsql/…`. The URL standard does not, so they become parameters.
pub fn parse_url(text: &str) -> Result<Url, ParseError> {
    let parsed = Url::parse(text);
    let (Err(ParseError::EmptyHost), Some((scheme @ ("postgres" | "postgresql"), rest))) =
        (&parsed, text.split_once("://"))
    else {
        return parsed;
    };
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    // An @ that is not in a parameter's value ends a password that is not encoded.
    if path.split('=').next().is_some_and(|it| it.contains('@')) {
        return parsed;
    }
    let (credentials, port) = authority.rsplit_once('@').unwrap_or(("", authority));
    let (user, password) = credentials.split_once(':').unwrap_or((credentials, ""));
    let mut url = Url::parse(&format!("{scheme}://{path}"))?;
    let explicit = Vec::from_iter(url.query_pairs().into_owned());
    let moved = [
        ("user", user),
        ("password", password),
        ("port", port.trim_start_matches(':')),
    ]
    .into_iter()
    .filter(|(_, value)| !value.is_empty())
    .map(|(name, value)| (name, percent_decode_str(value).decode_utf8_lossy()));
    // The last of two parameters wins.
    url.query_pairs_mut()
        .clear()
        .extend_pairs(moved)
        .extend_pairs(explicit);
    Ok(url)
}

/// Splits `scheme://user@a,b/path` into one URL for each host. The rest is not validated.
pub(super) fn split_hosts(url: &str) -> Result<Vec<String>, &'static str> {
    let Some((scheme, rest)) = url.split_once("://") else {
        return Ok(vec![url.to_owned()]);
    };
    if rest.contains("amqp://") || rest.contains("amqps://") {
        return Err(
            "contains several URLs: list the hosts in one, as in amqp://user:password@host1,host2/vhost",
        );
    }
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let (user, hosts) = authority.split_at(authority.rfind('@').map_or(0, |at| at + 1));
    // An @ further on belongs to a password that is not encoded, which is reported as such.
    if !hosts.contains(',') || user.is_empty() && path.contains('@') {
        return Ok(vec![url.to_owned()]);
    }
    let urls = hosts.split(',').map(|host| match host.trim() {
        host if host.is_empty() || host.starts_with(':') => Err("has an empty host in its list"),
        host => Ok(format!("{scheme}://{user}{host}{path}")),
    });
    urls.collect()
}

/// Finds an unencoded character that truncates the password. The rest, including the `@`, would parse as a path, query
/// or fragment.
pub(super) fn password_terminator(url: &str) -> Option<char> {
    let (_, rest) = url.split_once("://")?;
    let (end, cut) = rest.char_indices().find(|(_, c)| "/?#".contains(*c))?;
    let (before, after) = rest.split_at(end);
    if before.contains(['@', '[']) {
        return None;
    }
    let (_, port) = before.split_once(':')?;
    // An @ may follow a host and port: postgres://host:5432/name?user=ann@example
    let after = match cut {
        '/' if port.parse::<u16>().is_ok() => after.split('?').next()?,
        '?' if port.parse::<u16>().is_ok() => return None,
        _ => after,
    };
    after.contains('@').then_some(cut)
}

/// Why a connection to a remote database could be intercepted.
pub(super) fn insecure_transport(url: &SecretString) -> Option<&'static str> {
    let options = connect_options(url.expose_secret()).ok()?;
    let host = options.get_host();
    let is_local = options.get_socket().is_some()
        || host.starts_with('/')
        || host == "localhost"
        || host
            .trim_matches(['[', ']'])
            .parse()
            .is_ok_and(|address: IpAddr| address.is_loopback());
    match options.get_ssl_mode() {
        _ if is_local => None,
        // Secure, or an explicit choice.
        PgSslMode::Disable | PgSslMode::VerifyFull => None,
        PgSslMode::Allow => Some("is not encrypted"),
        PgSslMode::Prefer => Some("is not encrypted if the server offers no TLS"),
        PgSslMode::Require | PgSslMode::VerifyCa => {
            Some("is encrypted, but the server's identity is not verified")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_url_without_a_host_means_the_same_as_one_whose_host_is_overridden() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..300 {
            let mut pick = |options: &[&'static str]| options[rng.usize(..options.len())];
            let user = pick(&["ann@", "ann:pw@", "ann%40p.iam:a+b&c=d@", "ann:%2F%25:@x@"]);
            let port = pick(&["", ":5433"]);
            let path = pick(&["", "/", "/shop"]);
            let more = pick(&[
                "",
                "&user=bob@p.iam",
                "&password=x&port=1",
                "&options=-c%20a%3Db",
            ]);
            let [without, with] = ["", "unused"].map(|host| {
                let url =
                    format!("postgresql://{user}{host}{port}{path}?host=/cloudsql/p:r:i{more}");
                format!("{:?}", connect_options(&url).expect(&url).host("unused"))
            });
            assert_eq!(without, with);
        }
        for url in ["postgres://ann:p@/ss@db/shop", "amqp://ann:pw@/shop"] {
            assert!(parse_url(url).is_err(), "{url}");
        }
    }

    #[test]
    fn each_host_gets_the_same_credentials_path_and_parameters() {
        let mut rng = fastrand::Rng::with_seed(1);
        for _ in 0..500 {
            let mut pick = |options: &[&'static str]| options[rng.usize(..options.len())];
            let before = pick(&["amqp://", "amqps://ann@", "amqp://ann:a,b@", "amqp://a:@,@"]);
            let after = pick(&["", "/", "/a,b", "?heartbeat=5", "/%2f?cacertfile=/a,b.pem"]);
            let hosts = [(); 3].map(|()| pick(&["mq", "mq-1:5673", "10.0.0.1", "[fd00::5]:1"]));
            let separator = pick(&[",", ", "]);
            let hosts = &hosts[..rng.usize(1..=3)];
            let url = format!("{before}{}{after}", hosts.join(separator));
            let expected = hosts.iter().map(|host| format!("{before}{host}{after}"));
            assert_eq!(split_hosts(&url), Ok(expected.collect()), "{url}");
        }
    }

    #[test]
    fn a_truncated_password_is_detected_without_false_positives() {
        for (url, cut) in [
            ("postgres://ann:pa#ss@db/nuncio", Some('#')),
            ("postgres://ann:pa/ss@db/nuncio", Some('/')),
            ("postgres://ann:pa?ss@db/nuncio", Some('?')),
            ("postgres://ann:12/3@db/nuncio", Some('/')),
            ("postgres://ann:12#3@db/nuncio", Some('#')),
            ("amqp://ann:a/b?c@mq/%2f", Some('/')),
            ("postgres://ann:pa%23ss@db/nuncio", None),
            ("postgres://db:5432/nuncio?user=ann@example.org", None),
            ("postgres://db:5432?user=ann@example.org", None),
            ("postgres://[::1]/nuncio?user=ann@example.org", None),
            ("postgres:///nuncio?host=/run&user=ann@example.org", None),
            ("amqp://mq:5672/%2f", None),
        ] {
            assert_eq!(password_terminator(url), cut, "{url}");
        }
    }

    #[test]
    fn only_a_remote_database_needs_verified_tls() {
        for (url, is_safe) in [
            ("postgres://ann@db.example.org/nuncio", false),
            ("postgres://ann@10.0.0.7/nuncio?sslmode=require", false),
            ("postgres://ann@db/nuncio?sslmode=verify-ca", false),
            ("postgres://ann@db/nuncio?sslmode=verify-full", true),
            ("postgres://ann@db/nuncio?sslmode=disable", true),
            ("postgres://ann@db/nuncio?sslrootcert=system", true),
            ("postgres://ann@db/nuncio?sslrootcert=./system", false),
            ("postgres://db?sslrootcert=system&sslmode=require", false),
            ("postgres:///nuncio?hostaddr=10.0.0.7", false),
            ("postgres://localhost/nuncio?hostaddr=10.0.0.7", false),
            ("postgres://ann@localhost/nuncio", true),
            ("postgres://ann@127.0.0.1:5433/nuncio", true),
            ("postgres://ann@[::1]/nuncio", true),
            ("postgres://ann@db/nuncio?host=/run/postgresql", true),
        ] {
            assert_eq!(insecure_transport(&url.into()).is_none(), is_safe, "{url}");
        }
    }
}
