//! AWS role credentials from each supported source.

use serde_json::json;

use super::account::{Account, accepted};
use crate::harness::fake::{Fake, FakeRequest, Fault, Reply, ServiceState};

const SETTINGS: &str = r#"
kind = "aws-sms"
region = "eu-west-1"
credentials = "role"
"#;

/// Issues credentials from every source, and accepts messages signed with the latest. Reuses `log_lag` as the count of
/// issued credentials.
fn amazon(state: &mut ServiceState, request: &FakeRequest) -> Reply {
    let issue = |state: &mut ServiceState| {
        state.log_lag += 1;
        json!({
            "AccessKeyId": format!("key-{}", state.log_lag), "SecretAccessKey": "hush", "Token": "session",
            "Expiration": "2099-01-01T00:00:00Z"
        })
    };
    let role = "/latest/meta-data/iam/security-credentials/";
    match (&*request.method, &*request.path) {
        ("POST", "/") if request.header("x-amz-target").is_empty() => {
            let form = request.form();
            let has = |name: &str, value: &str| form.contains(&(name.to_owned(), value.to_owned()));
            assert!(has("Action", "AssumeRoleWithWebIdentity"), "{form:?}");
            assert!(has("RoleArn", "arn:aws:iam::1:role/texts"), "{form:?}");
            assert!(has("WebIdentityToken", "proof"), "{form:?}");
            let credentials = issue(state);
            let id = credentials["AccessKeyId"].as_str().expect("a string");
            Reply::text(
                200,
                &format!(
                    "<AssumeRoleWithWebIdentityResponse><AssumeRoleWithWebIdentityResult><Credentials>\n\
                     <SessionToken>session</SessionToken><SecretAccessKey>hush</SecretAccessKey>\n\
                     <Expiration>2099-01-01T00:00:00Z</Expiration><AccessKeyId>{id}</AccessKeyId>\n\
                     </Credentials></AssumeRoleWithWebIdentityResult></AssumeRoleWithWebIdentityResponse>"
                ),
            )
        }
        ("GET", "/v1/credentials") => {
            assert_eq!(request.header("authorization"), "proof");
            Reply::json(200, issue(state))
        }
        ("PUT", "/latest/api/token") => {
            assert_eq!(request.header("x-aws-ec2-metadata-token-ttl-seconds"), "60");
            Reply::text(200, "machine-key")
        }
        ("GET", path) if path.starts_with(role) => {
            assert_eq!(request.header("x-aws-ec2-metadata-token"), "machine-key");
            match path == role {
                true => Reply::text(200, "texts\n"),
                false => {
                    assert_eq!(path, format!("{role}texts"));
                    Reply::json(200, issue(state))
                }
            }
        }
        _ => {
            assert_eq!(request.header("x-amz-security-token"), "session");
            let signed = request.header("authorization");
            let newest = format!("Credential=key-{}/", state.log_lag);
            assert!(signed.contains(&newest), "{signed}");
            Reply::json(200, json!({ "MessageId": newest }))
        }
    }
}

#[tokio::test]
async fn role_credentials_are_cached_and_renewed_when_aws_reports_expiry() {
    let token_file = concat!(env!("CARGO_TARGET_TMPDIR"), "/proof-of-an-account");
    std::fs::write(token_file, "proof\n").expect("the token file is written");
    for (source, variables) in [
        (
            "a Kubernetes service account",
            [
                ("AWS_ENDPOINT_URL_STS", "FAKE"),
                ("AWS_WEB_IDENTITY_TOKEN_FILE", token_file),
                ("AWS_ROLE_ARN", "arn:aws:iam::1:role/texts"),
            ],
        ),
        (
            "the container credentials endpoint",
            [
                ("AWS_CONTAINER_CREDENTIALS_FULL_URI", "FAKEv1/credentials"),
                ("AWS_CONTAINER_AUTHORIZATION_TOKEN_FILE", token_file),
                ("AWS_WEB_IDENTITY_TOKEN_FILE", ""),
            ],
        ),
        (
            "the instance metadata service",
            [
                ("AWS_EC2_METADATA_SERVICE_ENDPOINT", "FAKE"),
                ("AWS_EC2_METADATA_DISABLED", "false"),
                ("AWS_ROLE_ARN", ""),
            ],
        ),
    ] {
        let fake = Fake::serve(amazon).await;
        let variable = |name: &str| {
            let known = variables.iter().find(|(known, _)| *known == name);
            known.map(|(_, value)| value.replace("FAKE", fake.url.as_str()))
        };
        let account = Account::in_environment(&fake, "sms", "", SETTINGS, &variable);
        for _ in 0..2 {
            assert_eq!(
                account.send().await,
                accepted("Credential=key-1/"),
                "{source}"
            );
        }
        let expired = json!({ "__type": "ExpiredTokenException", "Message": "words" });
        let expired = || Fault::Refuse(Reply::json(400, expired.clone()));
        fake.inject(expired());
        assert_eq!(
            account.send().await,
            accepted("Credential=key-2/"),
            "{source}"
        );
    }
}
