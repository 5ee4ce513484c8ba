//! Warnings about channels that would refuse ordinary email from SMTP.

use nuncio_config::{Channel, Config};
use nuncio_provider::Provider;

pub(super) fn warnings(config: &Config) -> Vec<String> {
    let Some((intake, smtp)) = config
        .intake
        .as_ref()
        .and_then(|it| Some((it, it.smtp.as_ref()?)))
    else {
        return Vec::new();
    };
    let is_reachable = |channel: &Channel| {
        let has_token = intake
            .callers
            .iter()
            .any(|it| it.channels.contains(&channel.name));
        has_token || intake.callers.is_empty() || smtp.channel.as_ref() == Some(&channel.name)
    };
    let channels = config
        .channels
        .iter()
        .filter(|it| it.takes_smtp() && is_reachable(it));
    let refusing = channels.filter(|it| !it.providers.iter().any(Provider::carries_copies));
    let warning = |name| {
        format!(
            "channel {name} refuses SMTP email with a cc, a bcc or several recipients: set `private_copies = true` \
             on it, or add a provider of kind smtp, ses or mailgun"
        )
    };
    refusing.map(|channel| warning(&channel.name)).collect()
}

#[cfg(test)]
mod tests {
    use crate::check;
    use nuncio_config as config;

    #[tokio::test]
    async fn each_channel_that_smtp_can_reach_and_that_refuses_a_cc_gets_a_warning() {
        let token = format!(
            "[intake.tokens.shop]\nsha256 = \"{}\"\nchannels = [\"b\"]",
            "0".repeat(64)
        );
        for (intake, expected) in [
            ("[intake]".to_owned(), ""),
            ("[intake.smtp]".to_owned(), "ab"),
            (format!("[intake.smtp]\n{token}"), "b"),
            (format!("[intake.smtp]\nchannel = \"a\"\n{token}"), "ab"),
        ] {
            let channel = "kind = \"email\"\npolicy = \"at-most-once\"\nfrom = \"shop@example.com\"\nproviders";
            let text = format!(
                "[broker]\nenabled = false\n{intake}\n\
                 [channels.a]\n{channel} = [\"api\"]\n\
                 [channels.b]\n{channel} = [\"api\"]\n\
                 [channels.c]\n{channel} = [\"api\"]\nprivate_copies = true\n\
                 [channels.d]\n{channel} = [\"api\", \"relay\"]\n\
                 [providers.api]\nkind = \"resend\"\napi_key = \"hush\"\n\
                 [providers.relay]\nkind = \"smtp\"\nurl = \"smtps://relay.example\"\n"
            );
            let env = |name: &str| {
                (name == "NUNCIO_DATABASE_URL").then(|| "postgres://localhost/nuncio".to_owned())
            };
            let config = config::parse("nuncio.toml", &text, &env);
            let config = config.unwrap_or_else(|errors| panic!("{errors}"));
            let warnings = check::run(&config, true).await.warnings;
            let warned = warnings
                .iter()
                .filter_map(|it| it.split_once(" refuses SMTP")?.0.strip_prefix("channel "));
            assert_eq!(warned.collect::<String>(), expected, "{intake}");
        }
    }
}
