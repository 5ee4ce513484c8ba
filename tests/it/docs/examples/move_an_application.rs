//! The commands and the lines of code of docs/get-started/move-an-application.md.

use std::net::SocketAddr;

use nuncio::domain::phase::Phase::Sent;

use super::blocks;
use super::first_steps::{directory, run_step};
use crate::harness::manual::page;
use crate::harness::{Mailpit, World, tools};

const SUBMISSION: &str = "127.0.0.1:2525";
const INBOX_SMTP: &str = "127.0.0.1:1025";
const INBOX_HTTP: &str = "127.0.0.1:8026";

/// A job that runs twice. `LINE` stands for the page's line.
const DJANGO_JOB: &str = r#"
from django.conf import settings
from django.core.mail import EmailMessage
settings.configure(EMAIL_HOST="127.0.0.1", EMAIL_PORT=PORT)
key = "invoice/django"
for attempt in range(2):
    message = EmailMessage("From Django", "Hello", "shop@example.com", ["ann@example.org"])
    LINE
    message.send()
"#;

const NODEMAILER_JOB: &str = r#"
import nodemailer from "nodemailer";
const key = "invoice/nodemailer";
for (let attempt = 0; attempt < 2; attempt++) {
  const message = { from: "shop@example.com", to: "ann@example.org", subject: "From Nodemailer", text: "Hello" };
  LINE
  await nodemailer.createTransport({ host: "127.0.0.1", port: PORT }).sendMail(message);
}
"#;

fn job(template: &str, page: &str, framework: &str, server: SocketAddr) -> String {
    let row = page
        .lines()
        .find(|line| line.starts_with(&format!("| {framework} |")));
    let line = row.and_then(|row| row.split('`').nth(1));
    template
        .replace("=PORT", &format!("={}", server.port()))
        .replace(": PORT", &format!(": {}", server.port()))
        .replace("LINE", line.expect("the table has a line of code"))
}

#[tokio::test]
async fn moving_an_application_works_as_written() {
    let world = World::new().await;
    let directory = directory(&world);
    let page = page("docs/get-started/move-an-application.md");
    let commands: Vec<&str> = blocks(page, "sh")
        .into_iter()
        .flat_map(str::lines)
        .collect();
    let [start_inbox, "nuncio run &", steps @ .., "kill %1 %2"] = &commands[..] else {
        panic!("unexpected commands: {commands:#?}");
    };
    let start_inbox: Vec<&str> = start_inbox.split(' ').collect();
    let ["mailpit", arguments @ .., "&"] = &start_inbox[..] else {
        panic!("unexpected command: {start_inbox:?}");
    };
    let mailpit = Mailpit::start_with(arguments).await;

    let mut config = world.config();
    let toml = blocks(page, "toml")[0]
        .replace(SUBMISSION, "127.0.0.1:0")
        .replace(INBOX_SMTP, &mailpit.smtp.to_string());
    config.whole = Some(format!("{toml}[http]\nlisten = \"127.0.0.1:0\"\n"));
    let variables = [
        ("NUNCIO_CONFIG", world.file(&config).display().to_string()),
        ("NUNCIO_DATABASE_URL", world.database.url.to_string()),
    ];
    let mut worker = world.spawn_with(&config, &[], &variables);
    let server = worker.smtp_address(false).await;
    for step in steps {
        let step = step
            .replace(SUBMISSION, &server.to_string())
            .replace(INBOX_HTTP, &mailpit.http.to_string());
        run_step(&directory, &step, &variables).await;
    }

    let mut django = tools::python().await;
    django.args(["-c", &job(DJANGO_JOB, page, "Django", server)]);
    let module = directory.join("retried_job.mjs");
    std::fs::write(&module, job(NODEMAILER_JOB, page, "Nodemailer", server)).expect("writable");
    for mut program in [django, tools::node(&module).await] {
        let output = program.output().await.expect("an interpreter");
        assert!(output.status.success(), "{output:?}");
    }

    // The jobs' repeats were recognized by their keys. One without a key is intended.
    let again = steps[1].replace(SUBMISSION, &server.to_string());
    run_step(&directory, &again, &variables).await;
    let rows = world.wait_until_terminal(4).await;
    assert!(rows.iter().all(|row| row.phase == Sent), "{rows:#?}");
    worker.stop().await;
    assert_eq!(mailpit.received().len(), 4);
}
