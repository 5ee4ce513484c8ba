//! Server URLs: several hosts, unencoded passwords, and the parameters of Postgres.

use std::net::IpAddr;

use percent_encoding::percent_decode_str;
use sqlx::postgres::{PgConnectOptions, PgSslMode};
use url::{ParseError, Url};

const SSL_MODE: [&str; 2] = ["sslmode", "ssl-mode"];
const SSL_ROOTS: [&str; 3] = ["sslrootcert", "ssl-root-cert", "ssl-ca"];

/// The other parameters that sqlx knows, apart from `options[NAME]`.
const OTHER_PARAMETERS: [&str; 13] = [
    "application_name",
    "dbname",
    "host",
    "hostaddr",
    "options",
    "password",
    "port",
    "ssl-cert",
    "ssl-key",
    "sslcert",
    "sslkey",
    "statement-cache-capacity",
    "user",
];

/// The options of a [`PostgresUrl`].
pub fn connect_options(url: &str) -> sqlx::Result<PgConnectOptions> {
    let url = PostgresUrl::parse(url)
        .map_err(|problem| sqlx::Error::Configuration(format!("the URL {problem}").into()))?;
    Ok(url.options)
}

/// A Postgres URL, completed by the `PG…` variables.
///
/// As in libpq, `hostaddr` is the address to connect to, while the host selects the certificate and the line of
/// `.pgpass`. `sslrootcert=system` trusts the system's CAs and requires `verify-full`.
pub struct PostgresUrl {
    pub options: PgConnectOptions,
    address: Option<String>,
    /// The names of the parameters that have no effect.
    pub ignored: Vec<String>,
}

impl PostgresUrl {
    /// # Errors
    /// What is wrong with the URL, without quoting any of it.
    pub fn parse(url: &str) -> Result<Self, String> {
        Self::parse_with(url, |name| std::env::var(name).ok())
    }

    fn parse_with(url: &str, env: impl Fn(&str) -> Option<String>) -> Result<Self, String> {
        let variable = |name| env(name).filter(|value| !value.is_empty());
        let mut url = parse_url(url).map_err(|error| format!("is invalid: {error}"))?;
        // sqlx would log the values of the unknown ones, such as `sslpassword`.
        let (known, unknown): (Vec<_>, Vec<_>) = url
            .query_pairs()
            .into_owned()
            .partition(|(name, _)| is_known_parameter(name));
        let parameter = |names: &[&str]| {
            let last = known.iter().rfind(|(name, _)| names.contains(&&**name));
            last.map(|(_, value)| value.clone())
        };

        let host = parameter(&["host"]).unwrap_or_else(|| {
            let host = percent_decode_str(url.host_str().unwrap_or_default());
            host.decode_utf8_lossy().into_owned()
        });
        let has_tcp_host = !host.is_empty() && !host.starts_with('/');
        let address = match (parameter(&["hostaddr"]), variable("PGHOSTADDR")) {
            (None, Some(address)) if host.is_empty() => Some(address),
            // sqlx cannot ignore the variable, and it would redirect the ledger and every outbox alike.
            (None, Some(_)) if has_tcp_host => {
                return Err("names a host, but PGHOSTADDR would connect to another address: unset PGHOSTADDR, or \
                            add it to the URL as hostaddr"
                    .into());
            }
            (address, _) => address,
        };

        let mut query = url.query_pairs_mut();
        // With sqlx's 100, the periodic tasks would displace the statements that send a message. The last of two
        // parameters wins.
        query.clear().append_pair("statement-cache-capacity", "200");
        query.extend_pairs(&known);
        if let Some(address) = &address {
            query.append_pair("hostaddr", address);
            if !has_tcp_host {
                // Otherwise sqlx would take PGHOST or a local socket.
                query.append_pair("host", address);
            }
        }
        let mut options: PgConnectOptions = query.finish().as_str().parse().map_err(
            // sqlx's error may quote a value.
            |_| "has an invalid sslmode, port, hostaddr or statement-cache-capacity, or is not UTF-8",
        )?;

        let roots = parameter(&SSL_ROOTS).or_else(|| variable("PGSSLROOTCERT"));
        if roots.as_deref() == Some("system") {
            let has_mode = parameter(&SSL_MODE)
                .or_else(|| variable("PGSSLMODE"))
                .is_some();
            if has_mode && !matches!(options.get_ssl_mode(), PgSslMode::VerifyFull) {
                return Err("has a weak sslmode beside sslrootcert=system: use sslmode=verify-full, or remove \
                            sslrootcert"
                    .into());
            }
            // sqlx adds these certificates to the system's.
            options = options
                .ssl_root_cert_from_pem(Vec::new())
                .ssl_mode(PgSslMode::VerifyFull);
        }

        // A name without a value may be the end of a password with an unencoded `&`.
        let ignored = unknown.into_iter().filter(|(_, value)| !value.is_empty());
        Ok(Self {
            options,
            address,
            ignored: ignored.map(|(name, _)| name).collect(),
        })
    }

    /// Where it connects: the directory of a socket, an address or a host.
    #[must_use]
    pub fn server(&self) -> &str {
        let socket = self.options.get_socket().and_then(|path| path.to_str());
        socket
            .or(self.address.as_deref())
            .unwrap_or(self.options.get_host())
    }

    /// Why a connection to a remote database could be intercepted.
    pub fn insecure_transport(&self) -> Option<&'static str> {
        let server = self.server();
        let is_local = server.starts_with('/')
            || server == "localhost"
            || server
                .trim_matches(['[', ']'])
                .parse()
                .is_ok_and(|address: IpAddr| address.is_loopback());
        match self.options.get_ssl_mode() {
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
}

fn is_known_parameter(name: &str) -> bool {
    SSL_MODE.contains(&name)
        || SSL_ROOTS.contains(&name)
        || OTHER_PARAMETERS.contains(&name)
        || name.starts_with("options[") && name.ends_with(']')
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
pub fn split_hosts(url: &str) -> Result<Vec<String>, &'static str> {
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
pub fn password_terminator(url: &str) -> Option<char> {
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
            ("postgres:///nuncio?hostaddr=10.0.0.7", false),
            ("postgres://localhost/nuncio?hostaddr=10.0.0.7", false),
            ("postgres://db/nuncio?hostaddr=127.0.0.1", true),
            ("postgres://ann@localhost/nuncio", true),
            ("postgres://ann@127.0.0.1:5433/nuncio", true),
            ("postgres://ann@[::1]/nuncio", true),
            ("postgres://ann@db/nuncio?host=/run/postgresql", true),
        ] {
            let parsed = PostgresUrl::parse(url).expect(url);
            assert_eq!(parsed.insecure_transport().is_none(), is_safe, "{url}");
        }
    }

    /// Parses a URL with one variable set.
    fn parse_with(url: &str, (variable, value): (&str, &str)) -> Result<PostgresUrl, String> {
        PostgresUrl::parse_with(url, |name| (name == variable).then(|| value.to_owned()))
    }

    #[test]
    fn hostaddr_is_the_server_and_stands_in_for_a_missing_host() {
        #[rustfmt::skip]
        let table = [
            // URL, PGHOSTADDR, server, host to verify
            ("postgres://db/x", "", "db", "db"),
            ("postgres://db/x?hostaddr=10.0.0.7", "", "10.0.0.7", "db"),
            ("postgres:///x?host=db&hostaddr=fd00::7", "", "fd00::7", "db"),
            ("postgres:///x?hostaddr=10.0.0.7", "", "10.0.0.7", "10.0.0.7"),
            ("postgres:///x?hostaddr=10.0.0.7&host=", "", "10.0.0.7", "10.0.0.7"),
            ("postgres://db/x?hostaddr=10.0.0.7", "10.0.0.8", "10.0.0.7", "db"),
            ("postgres:///x", "10.0.0.8", "10.0.0.8", "10.0.0.8"),
            ("postgres://db/x?host=/run", "10.0.0.8", "/run", "db"),
            ("postgres://%2Frun/x?hostaddr=10.0.0.7", "", "/run", "10.0.0.7"),
        ];
        for (url, variable, server, host) in table {
            let parsed = parse_with(url, ("PGHOSTADDR", variable)).expect(url);
            assert_eq!(
                (parsed.server(), parsed.options.get_host()),
                (server, host),
                "{url}"
            );
        }
    }

    #[test]
    fn a_contradictory_or_invalid_url_is_refused_without_being_quoted() {
        let (address, none) = (("PGHOSTADDR", "10.0.0.8"), ("", ""));
        #[rustfmt::skip]
        let table = [
            ("postgres://db/x", address, "unset PGHOSTADDR"),
            ("postgres:///x?host=db", address, "unset PGHOSTADDR"),
            ("postgres://db?sslrootcert=system&sslmode=verify-ca", none, "weak sslmode"),
            ("postgres://db?ssl-mode=disable", ("PGSSLROOTCERT", "system"), "weak sslmode"),
            ("postgres://db?sslrootcert=system", ("PGSSLMODE", "require"), "weak sslmode"),
            ("postgres://db?sslmode=require?password=MARK", none, "invalid sslmode"),
        ];
        for (url, variable, expected) in table {
            let error = parse_with(url, variable).err().expect(url);
            assert!(
                error.contains(expected) && !error.contains("MARK"),
                "{url}: {error}"
            );
        }
    }

    #[test]
    fn unknown_parameters_are_named_and_known_ones_apply() {
        let url = "postgres://db/x?sslpassword=a&options[jit]=off&password=pa&ss&connect_timeout=5\
                   &statement-cache-capacity=7";
        let parsed = PostgresUrl::parse(url).expect(url);
        assert_eq!(parsed.ignored, ["sslpassword", "connect_timeout"]);
        assert_eq!(parsed.options.get_options(), Some("-c jit=off"));
        for (url, capacity) in [(url, 7), ("postgres://db/x", 200)] {
            let options = format!("{:?}", connect_options(url).expect(url));
            assert!(
                options.contains(&format!("statement_cache_capacity: {capacity},")),
                "{options}"
            );
        }
    }
}
