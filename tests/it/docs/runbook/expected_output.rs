//! Expected output of the commands for which the runbook shows none.

/// By task: a fragment of the command (`$` anchors it at the end) and a fragment of its output, empty if it prints nothing.
const EXPECTED: &[(&str, &[(&str, &str)])] = &[
    ("Triage", &[("status", "1 notification.")]),
    (
        "a provider is unavailable",
        &[("check", "provider gateway (http): log ok")],
    ),
    (
        "most messages are refused",
        &[
            ("list", "sender not allowed"),
            ("explain", "last response \"sender not allowed\""),
        ],
    ),
    (
        "no request can be built for messages",
        &[("explain", "outcome: no request can be built")],
    ),
    (
        "no rule matches a response",
        &[(
            "reconcile",
            "1 settled, since their responses now match a rule.",
        )],
    ),
    (
        "messages are in quarantine",
        &[
            ("list$", "6 messages."),
            ("show 17$", "unknown_version, held"),
            ("--body", "content shown to ann"),
            ("release 17 18", "Released 2 messages."),
            ("--dry-run", "Would release 2 messages."),
            ("no_form$", "Released 2 messages."),
            ("region=eu", "Released 1 message."),
            ("drop", "Dropped 1 message."),
            ("--decided", "dropped"),
        ],
    ),
    (
        "messages in a dead-letter queue",
        &[
            ("--dead-letters", "3 stay there"),
            ("--dry-run", "would move 3"),
            ("--limit 1", "Moved 1 of 3"),
            ("order/", "Moved 1 of 2"),
            ("sms$", "Moved 1 of 1"),
            ("list_policies", ""),
            ("set_policy", ""),
            ("nuncio-dead", ""),
        ],
    ),
    (
        "a channel or provider is not configured any more",
        &[("cancel", "13 notifications changed")],
    ),
    (
        "a strict stream is blocked",
        &[("explain", "waiting for its turn")],
    ),
    (
        "messages are superseded",
        &[
            ("list", "1 notification."),
            ("explain", "A newer notification of its stream came first."),
        ],
    ),
    (
        "messages are stuck in `sending`",
        &[
            ("--rest resend", "799 notifications changed"),
            ("none arrived", "Send 1 notification"),
            ("decisions", "799 of 799 changed"),
        ],
    ),
    (
        "a message is parked",
        &[
            ("explain", "; parked."),
            ("--sent", "changed from parked to sent by ann"),
            ("--resend", "changed from parked to queued by ann"),
            (
                "--close",
                "changed from parked to unconfirmed by ann. Outcome: May have been sent.",
            ),
        ],
    ),
    (
        "why is it still in doubt?",
        &[
            ("explain", "is waiting for the resolver"),
            ("reconcile", "asked gateway for"),
        ],
    ),
    ("the resolver is stalled", &[("reconcile", "exit 0")]),
    (
        "restore a backup",
        &[
            ("dropdb", ""),
            ("migrate", "The schema is up to date"),
            ("psql", "TRUNCATE TABLE"),
            ("pg_restore", ""),
        ],
    ),
    (
        "the ledger was restored",
        &[
            ("--until", "Marked 12 notifications as in doubt."),
            ("nuncio suppress", "Added 1 recipient"),
            ("--in-advance", "Cancelled 2 keys in advance."),
            ("nuncio ack", "Acknowledged: The ledger has a gap"),
        ],
    ),
    (
        "pause a channel",
        &[
            ("nuncio pause", "Paused by ann."),
            ("resume", "resumes within 2 seconds"),
        ],
    ),
    (
        "remove messages from a queue",
        &[
            ("pause", "2,103 waiting in RabbitMQ"),
            (
                "take",
                "Took 2100 messages out of nuncio.sms; 3 stay there.",
            ),
            ("resume", "resumes within 2 seconds"),
        ],
    ),
    (
        "a wrong campaign is going out",
        &[
            ("pause", "1 waiting in RabbitMQ"),
            ("metadata", "12 notifications changed"),
            ("metadata", "1 taken out of RabbitMQ"),
            ("--send-at", "2 notifications changed"),
            ("resume", "resumes within 2 seconds"),
        ],
    ),
    (
        "stop a message that is in doubt",
        &[
            ("explain", "--sends 2 --close"),
            ("resolve", "changed from sending to unconfirmed by ann"),
        ],
    ),
    ("one message is missing", &[("explain", "Not delivered: ")]),
    (
        "a recipient got duplicates",
        &[("--xlsx", "Wrote 3 notifications to proof.xlsx.")],
    ),
    (
        "messages were accepted and did not arrive",
        &[
            ("list", "2 notifications."),
            ("--resend", "2 notifications changed"),
        ],
    ),
    (
        "bounces were false",
        &[
            ("--lift-bounces", "Lift 20 bounces?"),
            (
                "--delivery bounced --resend",
                "Skipping 1: The send gate would stop it",
            ),
            ("--delivery bounced --resend", "19 notifications changed"),
            ("--suppressed-by", "4 notifications changed"),
        ],
    ),
    (
        "a receipt contradicts a decision",
        &[("explain", "so it was sent after all")],
    ),
    (
        "suppress a recipient",
        &[
            ("show", "is not on the suppression list"),
            ("ticket 7", "Added 1 recipient"),
            ("--dry-run", "Would add 2 recipients"),
            ("system\"$", "Added 2 recipients"),
        ],
    ),
    (
        "unsuppress a recipient",
        &[
            ("show", "according to ann: unsubscribed"),
            ("remove", "Removed 1 recipient"),
        ],
    ),
    (
        "erase personal data",
        &[
            ("--dry-run", "This does not erase"),
            ("9\"$", "Erased 3 notifications by ann."),
        ],
    ),
    (
        "copy the database to staging",
        &[
            ("conninfo", "You are connected"),
            ("migrate", "The schema is up to date"),
            ("truncate", "TRUNCATE TABLE"),
            ("cancel", "notifications changed by ann"),
        ],
    ),
    (
        "rename a channel or provider",
        &[("nuncio ack", "Acknowledged: 5 callbacks for old-sms lost")],
    ),
    (
        "the suppression list's secret is lost",
        &[
            ("pause", "Paused by ann."),
            ("pg_dump", ""),
            ("check", "database"),
            ("resume", "resumes within 2 seconds"),
            ("psql", "TRUNCATE TABLE"),
            ("nuncio suppress", "Added 1 recipient"),
        ],
    ),
    (
        "messages are not being delivered",
        &[
            ("stats", "30007"),
            ("--resend", "200 notifications changed"),
        ],
    ),
    ("a budget is running out", &[("stats", "PREFIX")]),
    (
        "bounces or complaints are high",
        &[("stats", "bounced"), ("--delivery", "12 notifications.")],
    ),
    (
        "the log or the bill differs from the ledger",
        &[("reconcile", "OtherApp")],
    ),
    (
        "continuous reconciliation is failing",
        &[("reconcile", "gateway")],
    ),
    ("receipts were lost", &[("reconcile", "gateway")]),
    ("receipts are missing", &[("curl", "401 Unauthorized")]),
    ("drain and deploy", &[("check", "ok       the broker")]),
    ("upgrade", &[("migrate", "The schema is up to date")]),
    ("rotate a key", &[]),
    (
        "retention",
        &[
            ("--dry-run", "would delete 1 notification"),
            ("prune$", "deleted 1 notification"),
            ("older-than", "1 quarantined message"),
        ],
    ),
];

/// The fragments that the output of a task's command must contain.
pub fn fragments<'a>(task: &str, command: &'a str) -> impl Iterator<Item = &'a str> {
    let entry = EXPECTED.iter().find(|(name, _)| *name == task);
    let expected = entry.map_or(&[][..], |(_, expected)| expected);
    let matches = move |part: &str| match part.strip_suffix('$') {
        Some(end) => command.ends_with(end),
        None => command.contains(part),
    };
    let matching = expected.iter().filter(move |(part, _)| matches(part));
    matching.map(|(_, expected)| *expected)
}
