//! Secrets in the configuration: `env:NAME` or a literal.

use secrecy::{ExposeSecret as _, SecretString};

use super::{Env, secret_file};

/// Resolves a secret. Trailing newlines are removed: `echo`, editors and mounted files add them, and no service expects
/// them.
///
/// # Errors
/// A message that does not contain the secret.
pub fn secret(text: String, env: Env<'_>) -> Result<SecretString, String> {
    let Some(name) = variable(&text) else {
        return literal(text, env);
    };
    let secret = env(name).ok_or_else(|| format!("the environment variable {name} is not set"))?;
    if placeholder(&secret).is_some_and(|left| left.is_whole_value) {
        return Err(format!(
            "the environment variable {name} holds a placeholder that was not filled in"
        ));
    }
    trim_newlines(secret).ok_or_else(|| format!("the environment variable {name} is empty"))
}

/// Markers for a variable's name and for a literal secret. They survive URL and form encoding, and are valid in a user
/// name.
const NAMED: &str = "._env_.";
pub(super) const LITERAL: &str = "._secret_.";

/// The same for a file's path, and for the slashes in it.
const FILE: &str = "._file_.";
const SLASH: &str = "._slash_.";

/// The stand-in for a secret in requests that are only displayed. The variable or file is not read.
///
/// # Errors
/// If a literal secret is invalid.
pub(crate) fn name_of(text: String, env: Env<'_>) -> Result<SecretString, String> {
    if let Some(path) = secret_file::path(&text).filter(|path| path.starts_with('/')) {
        return Ok(format!("{FILE}{}", path.replace('/', SLASH)).into());
    }
    match variable(&text) {
        Some(name) => Ok(format!("{NAMED}{name}").into()),
        None => secret(text, env).map(|_| LITERAL.into()),
    }
}

/// Whether this stands in for a secret that was not read, so that its format cannot be validated.
pub fn is_stand_in(secret: &SecretString) -> bool {
    let mut markers = [NAMED, LITERAL, FILE].into_iter();
    markers.any(|marker| secret.expose_secret().starts_with(marker))
}

/// Whether `text` is a well-formed `env:NAME` or `file:/PATH`.
pub fn is_external(text: &str) -> bool {
    let is_name = |name: &str| !name.is_empty() && placeholder(name).is_none();
    variable(text).is_some_and(is_name) || secret_file::is_reference(text)
}

/// Replaces stand-ins with `env:NAME`, `file:PATH` or `***`.
pub fn with_names(text: &str) -> String {
    let text = text.replace(FILE, "file:").replace(SLASH, "/");
    text.replace(NAMED, "env:").replace(LITERAL, "***")
}

fn literal(text: String, env: Env<'_>) -> Result<SecretString, String> {
    if let Some(left) = placeholder(&text) {
        return Err(left.message());
    }
    let name = text.trim();
    if name.contains('_') && is_variable(name) && env(name).is_some() {
        return Err(format!(
            "is the name of an environment variable: write \"env:{name}\" to read it"
        ));
    }
    trim_newlines(text).ok_or_else(|| "is empty".into())
}

/// `None` if the secret is blank.
pub(super) fn trim_newlines(mut secret: String) -> Option<SecretString> {
    secret.truncate(secret.trim_end_matches(['\r', '\n']).len());
    (!secret.trim().is_empty()).then(|| secret.into())
}

/// The name in `env:NAME`.
pub fn variable(text: &str) -> Option<&str> {
    let (env, name) = text.trim().split_once(':')?;
    env.eq_ignore_ascii_case("env").then_some(name.trim())
}

/// The first `env:NAME` inside a longer string, where it is not substituted. Only upper-case names count, because XML
/// has elements such as `env:Body`.
pub fn variable_inside(text: &str) -> Option<&str> {
    let names = text
        .split("env:")
        .skip(1)
        .filter_map(|rest| words(rest).next());
    names.into_iter().find(|name| is_variable(name))
}

fn words(text: &str) -> impl Iterator<Item = &str> {
    text.split(|c: char| !c.is_ascii_alphanumeric() && c != '_')
}

/// Whether `word` is a conventional, upper-case variable name.
pub fn is_variable(word: &str) -> bool {
    let is_name_char = |c: char| c.is_ascii_uppercase() || c.is_ascii_digit() || c == '_';
    word.len() > 1
        && word.starts_with(|c: char| !c.is_ascii_digit())
        && word.chars().all(is_name_char)
}

/// A placeholder that a shell, envsubst, Helm or Kubernetes should have replaced.
pub struct Placeholder<'t> {
    name: Option<&'t str>,
    pub is_whole_value: bool,
}

impl Placeholder<'_> {
    pub fn message(&self) -> String {
        let name = self.name.filter(|_| self.is_whole_value).unwrap_or("NAME");
        format!(
            "has a placeholder that was not filled in: to read an environment variable, set the whole value to \
             \"env:{name}\""
        )
    }
}

/// The first placeholder in a text.
pub fn placeholder(text: &str) -> Option<Placeholder<'_>> {
    const MARKS: [(&str, &str); 4] = [("${", "}"), ("$(", ")"), ("{{", "}}"), ("<%", "%>")];
    let text = text.trim();
    let marked = MARKS.iter().find_map(|(open, close)| {
        let (before, rest) = text.split_once(open)?;
        let (inside, after) = rest.split_once(close)?;
        // A long password may contain these delimiters by chance, but rarely with plain words between them.
        let is_text_char = |c: char| c.is_ascii_alphanumeric() || " _-.:|=/\"'[]()$@".contains(c);
        let is_wording = inside.trim().len() > 1 && inside.chars().all(is_text_char);
        is_wording.then(|| Placeholder {
            name: words(inside).find(|word| is_variable(word) && *word != "ENV"),
            is_whole_value: before.is_empty() && after.is_empty(),
        })
    });
    // The conventions of build tools and manuals.
    const WRAPPED: [(&str, &str); 5] = [
        ("%", "%"),
        ("#{", "}#"),
        ("__", "__"),
        ("@", "@"),
        ("<", ">"),
    ];
    let wrapped = || {
        let inside = WRAPPED.iter().find_map(|(open, close)| {
            let inside = text.strip_circumfix(open, close)?;
            let is_wording = |c: char| c.is_ascii_alphabetic() || c == ' ';
            let is_of_manuals =
                *open == "<" && inside.contains(' ') && inside.chars().all(is_wording);
            (is_variable(inside) || is_of_manuals).then_some(inside)
        })?;
        Some(Placeholder {
            name: Some(inside).filter(|name| is_variable(name)),
            is_whole_value: true,
        })
    };
    let plain = || {
        let name = text.strip_prefix('$').filter(|name| is_variable(name))?;
        Some(Placeholder {
            name: Some(name),
            is_whole_value: true,
        })
    };
    marked.or_else(wrapped).or_else(plain)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn env(name: &str) -> Option<String> {
        let held = match name {
            "TOKEN" => "t0ken",
            "my.token" => "dotted",
            "MOUNTED_TOKEN" => "t0ken\r\n\n",
            "TWO_LINES" => "one\ntwo\n",
            "BLANK" => " \n",
            "LEFT" => "$(TOKEN)",
            "DOLLARS" => "pa${ss}word$(x",
            _ => return None,
        };
        Some(held.to_owned())
    }

    #[test]
    fn trailing_newlines_are_removed_from_a_secret() {
        for (text, expected) in [
            ("env:TOKEN", "t0ken"),
            (" Env: TOKEN ", "t0ken"),
            ("env:my.token", "dotted"),
            ("env:MOUNTED_TOKEN", "t0ken"),
            ("env:TWO_LINES", "one\ntwo"),
            ("env:DOLLARS", "pa${ss}word$(x"),
            ("t0ken\n", "t0ken"),
            (" with blanks ", " with blanks "),
            // None of these is a placeholder.
            ("TOKEN", "TOKEN"),
            ("$ecret", "$ecret"),
            ("a${!%}b{{c", "a${!%}b{{c"),
            ("%a8f%", "%a8f%"),
            ("<a8f>", "<a8f>"),
        ] {
            let secret = secret(text.to_owned(), &env);
            let secret = secret.unwrap_or_else(|error| panic!("{text}: {error}"));
            assert_eq!(secret.expose_secret(), expected, "{text}");
        }
    }

    #[test]
    fn empty_secrets_and_placeholders_are_rejected() {
        for (text, expected) in [
            ("", "is empty"),
            ("\n", "is empty"),
            ("env:BLANK", "the environment variable BLANK is empty"),
            ("env:OTHER", "the environment variable OTHER is not set"),
            (
                "env:LEFT",
                "LEFT holds a placeholder that was not filled in",
            ),
            ("MOUNTED_TOKEN", "write \"env:MOUNTED_TOKEN\" to read it"),
            ("${SMS_TOKEN}", "\"env:SMS_TOKEN\""),
            ("${SMS_TOKEN:-none}", "\"env:SMS_TOKEN\""),
            ("${env:SMS_TOKEN}", "\"env:SMS_TOKEN\""),
            ("$(SMS_TOKEN)", "\"env:SMS_TOKEN\""),
            ("$SMS_TOKEN", "\"env:SMS_TOKEN\""),
            ("${sms_token}", "\"env:NAME\""),
            ("{{ .Values.sms.token }}", "\"env:NAME\""),
            ("<%= ENV['SMS_TOKEN'] %>", "was not filled in"),
            ("App ${SMS_TOKEN}", "\"env:NAME\""),
            ("%SMS_TOKEN%", "\"env:SMS_TOKEN\""),
            ("#{SMS_TOKEN}#", "\"env:SMS_TOKEN\""),
            ("__SMS_TOKEN__", "\"env:SMS_TOKEN\""),
            ("<no value>", "was not filled in"),
        ] {
            let error = secret(text.to_owned(), &env).err();
            let error = error.unwrap_or_else(|| panic!("{text} was taken"));
            assert!(error.contains(expected), "{text}: {error}");
        }
    }

    #[test]
    fn a_stand_in_survives_encoding_and_never_contains_the_secret() {
        for (text, expected) in [
            ("env:TOKEN", "env:TOKEN"),
            ("env:OTHER", "env:OTHER"),
            ("file:/run/secrets/absent", "file:/run/secrets/absent"),
            ("t0ken", "***"),
        ] {
            let name = name_of(text.to_owned(), &env).expect("it has one");
            let name = name.expose_secret();
            let mut form = url::form_urlencoded::Serializer::new(String::new());
            form.append_pair("k", name);
            assert_eq!(form.finish(), format!("k={name}"));
            assert_eq!(
                with_names(&format!("Key {name}!")),
                format!("Key {expected}!")
            );
        }
        assert!(name_of("${SMS_TOKEN}".into(), &env).is_err());
    }

    #[test]
    fn an_embedded_variable_is_found_but_an_xml_element_is_not() {
        let soap = "<env:Envelope><env:Body><user>ann</user></env:Body></env:Envelope>";
        assert_eq!(variable_inside(soap), None);
        assert_eq!(
            variable_inside(&soap.replace("ann", "env:SMS_USER")),
            Some("SMS_USER")
        );
        assert_eq!(variable_inside("environment: TEST"), None);
    }
}
