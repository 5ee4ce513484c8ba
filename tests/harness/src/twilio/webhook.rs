//! Twilio's signed webhooks.

use aws_lc_rs::hmac;
use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use reqwest::{Client, RequestBuilder};
use url::{Position, Url, form_urlencoded};

/// A webhook for nuncio's public `url`, which goes to the local `address` behind that URL, with or without `http://`.
pub fn signed_post(
    client: &Client,
    address: &str,
    url: &str,
    secret: &str,
    fields: &[(&str, &str)],
) -> RequestBuilder {
    let address = address.trim_start_matches("http://");
    let url = Url::parse(url).expect("a URL");
    let key = hmac::Key::new(hmac::HMAC_SHA1_FOR_LEGACY_USE_ONLY, secret.as_bytes());
    client
        .post(format!(
            "http://{address}{}",
            &url[Position::BeforePath..Position::AfterQuery]
        ))
        .header(
            "x-twilio-signature",
            signature(&key, &url[..Position::AfterQuery], fields),
        )
        .header("content-type", "application/x-www-form-urlencoded")
        .body(form(fields))
}

/// Covers the URL and all fields, sorted by name.
pub fn signature(key: &hmac::Key, url: &str, fields: &[(&str, &str)]) -> String {
    let mut fields = fields.to_vec();
    fields.sort_unstable();
    let mut signed = url.to_owned();
    signed.extend(fields.iter().flat_map(|(name, value)| [*name, *value]));
    STANDARD.encode(hmac::sign(key, signed.as_bytes()))
}

pub fn form(fields: &[(&str, &str)]) -> String {
    form_urlencoded::Serializer::new(String::new())
        .extend_pairs(fields)
        .finish()
}
