//! Proof files and suppressions in the console.

use super::{ConsoleClient, config, token_config};
use crate::harness::World;
use crate::harness::console::address;
use crate::ops::exports::{EMAIL, SENDGRID, stage};

#[tokio::test(flavor = "multi_thread")]
async fn the_forms_accept_proof_file_options_and_national_numbers() {
    let world = World::new().await;
    let mut config = config(&world, &token_config("ann", "act"));
    config.channels[0].more += "default_region = \"GB\"\n";
    let mut worker = world.start_with_roles(&config, "console").await;
    stage(&world.database.pool, EMAIL, "parked", [3, 10, 21, 27, 30]).await;
    let console = ConsoleClient::new(address(&mut worker).await);
    let cookie = console.log_in("annann").await;
    let ann = [("cookie", &*cookie)];
    let page = console.get("/list?channel=sms", &ann).await;
    let part = |(name, value): (&str, &str)| {
        format!("--b\r\nContent-Disposition: form-data; name=\"{name}\"\r\n\r\n{value}\r\n")
    };
    // Ten minutes later, so that the provider's log had settled.
    let file = SENDGRID.replace("01:58:12", "02:08:12");
    let fields = [
        ("form", page.csrf_token()),
        ("decision", "proof_file"),
        ("channel", "sms"),
        ("reason", "export"),
        ("file\"; filename=\"a.csv", &file),
    ];
    let mut body = fields.map(part).concat();
    for (field, response) in [
        (("rest", "resend"), "“Status meanings”"),
        (
            ("proof_status", "spamreport=sent\r\nother=failed"),
            "“Time zone”",
        ),
        (("proof_zone", "UTC"), "“It lists every message”"),
        (("proof_complete", "yes"), "3 sent, 2 to resend"),
    ] {
        assert!(page.text.contains(&format!("name=\"{}\"", field.0)));
        body += &part(field);
        let request = console
            .client
            .post(format!("http://{}/decisions", console.address))
            .header("cookie", &cookie)
            .header("content-type", "multipart/form-data; boundary=b")
            .body(format!("{body}--b--\r\n"));
        let sent = request.send().await.expect("a response");
        let text = match sent.headers().get("location") {
            Some(preview) => {
                let preview = preview.to_str().expect("a URL");
                console.get(preview, &ann).await.text
            }
            None => sent.text().await.expect("a page"),
        };
        assert!(text.contains(response), "{text}");
    }
    let oversized = part(("file\"; filename=\"a.csv", &"x".repeat(48 << 20)));
    let request = console
        .client
        .post(format!("http://{}/decisions", console.address))
        .header("cookie", &cookie)
        .header("content-type", "multipart/form-data; boundary=b")
        .body(oversized);
    assert_eq!(request.send().await.expect("a response").status(), 413);
    let cancel = [
        ("form", page.csrf_token()),
        ("decision", "cancel"),
        ("channel", "sms"),
        ("reason", "wrong"),
    ];
    let plan = console.submit("/decisions", &ann, &cancel).await;
    assert!(plan.text.contains("This filter skips"), "{}", plan.text);
    for (to, response) in [
        ("07700 900001", "gets no more messages"),
        ("-ann@example.org", "a bullet"),
    ] {
        let form = [
            ("form", page.csrf_token()),
            ("to", to),
            ("reason", "called"),
        ];
        let added = console.submit("/suppression/add", &ann, &form).await;
        assert!(added.text.contains(response), "{}", added.text);
    }
    worker.stop().await;
}
