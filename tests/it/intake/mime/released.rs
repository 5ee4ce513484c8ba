//! Emails that release 60142e7 accepted. A retry across the upgrade must be a duplicate, and a replay the same request.

use sha2::{Digest as _, Sha256};

use super::{channel, decode, example, fixture, try_read};

/// Each line names an email, or is one with `|` for its line ends, after the digests that the release's code gave it.
const RELEASED: &str = include_str!("released.txt");

#[test]
fn an_email_keeps_its_key_its_content_hash_and_its_replayable_request() {
    let channel = channel("private_copies = true");
    for line in RELEASED.lines() {
        let [key, content, request, source] = line.splitn(4, ' ').collect::<Vec<_>>()[..] else {
            panic!("{line}");
        };
        let email = match source.split_once('/') {
            Some(("corpus", name)) => fixture(name),
            Some(("example", name)) => example(name).into(),
            _ => source.replace('|', "\r\n").into(),
        };
        let message = try_read([&b"Message-ID: <1@a>\r\n"[..], &email[..]].concat()).expect(source);
        let notification = decode(&channel, &message.body, &message.envelope).expect(source);
        let digest = |bytes: &[u8]| hex::encode(&Sha256::digest(bytes)[..4]);
        assert_eq!(digest(notification.key.as_bytes()), key, "{source}");
        let compared = serde_json::to_vec(&notification.content.compared()).unwrap();
        assert_eq!(digest(&compared), content, "{source}");
        // Resend deduplicates. The release refused some emails for it.
        if request != "-" {
            let sent = channel.providers[0].request(&channel.message(&notification, 1));
            assert_eq!(digest(&sent.expect(source).hash()), request, "{source}");
        }
    }
}
