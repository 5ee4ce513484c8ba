//! Each release in `tests/releases`: its ledger and configuration, loaded into a test's world.

use std::collections::BTreeSet;
use std::mem::take;
use std::path::PathBuf;

use lapin::Connection;
use nuncio::broker::topology::{BrokerObject, DeclareMode, TopologyClient};
use nuncio::domain::policy::Policy::{self, AtLeastOnce, AtMostOnce};

use crate::{Channel, Config, Supports, World, execute_in, paths};

/// Shifts every timestamp by the same interval, as if the release's workers had just been killed.
const KILLED_JUST_NOW: &str = "
    do $$ declare of_one record; begin
        for of_one in
            select table_name, string_agg(format(
                '%1$I = %1$I + (now() - %2$L::timestamptz)', column_name, 'STOPPED_AT'), ', ') as moved
            from information_schema.columns join information_schema.tables using (table_schema, table_name)
            where table_schema = 'public' and table_type = 'BASE TABLE'
                and data_type = 'timestamp with time zone' and table_name <> '_sqlx_migrations'
            group by table_name
        loop
            execute format('update public.%I set %s', of_one.table_name, of_one.moved);
        end loop;
        -- An incident's record has times of its own.
        if to_regclass('public.incident') is not null then
            for of_one in
                select distinct (regexp_matches(record::text, '[0-9-]{10}T[0-9:.]+Z', 'g'))[1] as at from public.incident
            loop
                update public.incident set record = replace(record::text, of_one.at,
                    to_json(of_one.at::timestamptz + (now() - 'STOPPED_AT')) #>> '{}')::jsonb;
            end loop;
        end if;
        -- A bucket starts at a whole minute, hour or day. The dump has only the current one of each length.
        if to_regclass('public.stats_rollup') is not null then
            update public.stats_rollup set at = to_timestamp(floor(extract(epoch from now()) / seconds) * seconds);
        end if;
    end $$;";

/// Makes the loaded dump look like the original database, so that no restore is detected.
const NOT_RESTORED: &str = "
    set search_path = public;
    do $$ begin
        if to_regclass('heartbeat') is not null then
            update heartbeat set identity = ledger_identity(), written_by = default;
        end if;
        if to_regclass('stats_state') is not null then
            update stats_state set trigger_oid = (select oid from pg_trigger where tgname = 'stats_change');
        end if;
    end $$;";

/// Declares the channels' missing queues with the arguments that the previous release requires. This release accepts them too.
pub async fn declare_previous_queues(connection: &Connection, config: &nuncio::config::Config) {
    let mut objects = Vec::from(BrokerObject::exchanges(&config.broker));
    for channel in &config.channels {
        objects.extend(BrokerObject::of_channel(&config.broker, channel));
    }
    let mut client = TopologyClient::new(connection);
    for object in objects {
        let object = match object.without_safe_dead_lettering() {
            Some(older) if !client.exists(&older).await.expect("the broker responds") => older,
            _ => object,
        };
        let declared = client.declare(&object, DeclareMode::Active).await;
        declared.expect("the queues can be declared");
    }
    client.close().await;
}

/// Replaces the world's ledger with a dump, as if the time `stopped_at` were now.
pub async fn restore_dump(world: &World, dump: &str, stopped_at: &str) {
    let mut session = world.database.session().await;
    let mut statements = "drop schema public cascade; create schema public;\n".to_owned();
    let mut lines = dump.lines();
    while let Some(line) = lines.next() {
        if !line.starts_with("COPY ") {
            statements += line;
            statements.push('\n');
            continue;
        }
        execute_in(&mut session, take(&mut statements)).await;
        let rows = lines.by_ref().take_while(|row| *row != "\\.");
        let rows: String = rows.flat_map(|row| [row, "\n"]).collect();
        let mut copy = session.copy_in_raw(line).await.expect("the table exists");
        copy.send(rows.into_bytes())
            .await
            .expect("the rows are sent");
        copy.finish().await.expect("the rows are valid");
    }
    statements += &KILLED_JUST_NOW.replace("STOPPED_AT", stopped_at);
    execute_in(&mut session, statements + NOT_RESTORED).await;
}

pub struct Release {
    pub commit: &'static str,
    /// When the release's last worker stopped.
    stopped_at: &'static str,
    channels: &'static [(&'static str, Policy)],
    /// Commands that read what its ledger has.
    pub commands: &'static [&'static str],
}

impl Release {
    pub fn path(&self, file: &str) -> PathBuf {
        let directory = paths::repository().join("tests/releases");
        directory.join(self.commit).join(file)
    }

    pub fn read(&self, file: &str) -> String {
        std::fs::read_to_string(self.path(file)).expect("the fixture exists")
    }

    /// The release's configuration file, which finds its templates from any directory.
    pub fn toml(&self) -> String {
        let templates = format!("\"{}/", self.path("templates").display());
        // The step that docs/operations/upgrading.md lists for a channel for codes.
        let codes = "purpose = \"codes\"\n";
        self.read("nuncio.toml")
            .replace(codes, &format!("{codes}ignores_suppression = false\n"))
            .replace("\"templates/", &templates)
    }

    /// Loads one of the release's configuration files, which must be valid.
    pub fn load(&self, file: &str) -> nuncio::config::Config {
        let environment = |name: &str| {
            Some(match name {
                "NUNCIO_DATABASE_URL" => "postgres://localhost/nuncio".to_owned(),
                "NUNCIO_AMQP_URL" => "amqp://localhost".to_owned(),
                _ => "a-secret-that-is-long-enough-for-anything".to_owned(),
            })
        };
        nuncio::config::load(&self.path(file), &environment)
            .unwrap_or_else(|errors| panic!("{errors}"))
    }

    /// Replaces the world's ledger with the release's dump. No process in it counts as running, so it can be migrated at once.
    pub async fn restore(&self, world: &World) {
        restore_dump(world, &self.read("ledger.sql"), self.stopped_at).await;
    }

    /// The release's configuration, with the world's servers and queues.
    pub fn config(&self, world: &World) -> Config {
        let mut config = world.config();
        for (name, policy) in self.channels {
            config = config.channel(Channel::new(name, *policy, Supports::Nothing));
        }
        let provider = world.sandbox.address.to_string();
        let mut file = self
            .toml()
            .replace("env:NUNCIO_DATABASE_URL", config.database_url().as_str())
            .replace("env:NUNCIO_AMQP_URL", config.broker_url().as_str())
            .replace("\"compat\"", &format!("{:?}", config.exchange()))
            .replace("127.0.0.1:20025", &provider)
            .replace("127.0.0.1:20026", &provider)
            .replace("127.0.0.1:24691", &provider)
            .replace("compat.events", &format!("{}.events", config.exchange()));
        for port in 20080..=20083 {
            file = file.replace(&format!("127.0.0.1:{port}"), "127.0.0.1:0");
        }
        for channel in &config.channels {
            let queue = config.queue(&channel.name);
            file = file.replace(&format!("compat.{}", channel.name), &queue);
        }
        config.whole = Some(file);
        config
    }

    /// Compares the rows that have a recipient with `rows.txt`.
    pub async fn assert_same_phases(&self, world: &World) {
        let rows = world.rows().await;
        let phases: BTreeSet<_> = rows
            .iter()
            .filter(|row| !row.recipient.is_empty())
            .map(|row| format!("{}|{}|{}", row.channel, row.key, row.phase))
            .collect();
        let released = self.read("rows.txt");
        assert_eq!(phases, released.lines().map(str::to_owned).collect());
    }

    /// The lines of `surface.txt` with a prefix, without that prefix.
    pub fn surface(&self, kind: &str) -> Vec<String> {
        let lines = self.read("surface.txt");
        let matching = lines.lines().filter_map(|line| line.strip_prefix(kind));
        let matching: Vec<String> = matching.map(|rest| rest.trim().to_owned()).collect();
        assert!(!matching.is_empty(), "{kind}");
        matching
    }
}

pub const FIRST: Release = Release {
    commit: "082fca9",
    stopped_at: "2026-12-17 18:37:50+00",
    channels: &[
        ("amo", AtMostOnce),
        ("alo", AtLeastOnce),
        ("strict", AtLeastOnce),
        ("mail", AtMostOnce),
    ],
    commands: &["list", "explain fault/6", "quarantine list"],
};

pub const SECOND: Release = Release {
    commit: "0d731e0",
    stopped_at: "2026-12-25 01:55:11+00",
    channels: &[
        ("amo", AtMostOnce),
        ("held", AtLeastOnce),
        ("mail", AtLeastOnce),
    ],
    commands: &[
        "list --stuck",
        "explain fault/0",
        "find +442079460201",
        "decisions",
        "workers",
        "quarantine list",
    ],
};

pub const THIRD: Release = Release {
    commit: "5bacbaa",
    stopped_at: "2026-12-26 08:09:28+00",
    // This release's channels have no queues.
    channels: &[],
    commands: &[
        "list",
        "explain lost",
        "find +442079460201",
        "stats --by channel",
        "events list",
        "quarantine list",
    ],
};

pub const FOURTH: Release = Release {
    commit: "60142e7",
    stopped_at: "2026-12-29 03:30:40+00",
    channels: &[],
    commands: &[
        "list",
        "explain lost",
        "find +442079460201",
        "stats --by channel",
        "block list",
        "explain order/1",
        "events list",
        "quarantine list",
    ],
};

pub const FIFTH: Release = Release {
    commit: "26689f6",
    stopped_at: "2026-12-29 15:47:45+00",
    channels: &[],
    commands: &[
        "list",
        "explain lost",
        "find +442079460201",
        "stats --by channel",
        "block list",
        "explain order/1",
        "events list",
        "quarantine list",
        "plan --channel codes",
        "workers",
        "list --stuck",
    ],
};

pub const SIXTH: Release = Release {
    commit: "66ec446",
    stopped_at: "2026-12-30 13:58:55+00",
    channels: &[],
    commands: &[
        "list",
        "explain login/0",
        "find +442079460201",
        "stats --by channel",
        "plan --channel codes",
        "workers",
        "reconcile",
    ],
};

pub const SEVENTH: Release = Release {
    commit: "c8bc0fb",
    stopped_at: "2026-12-31 15:04:21+00",
    channels: &[],
    commands: &[
        "list",
        "explain alert/1",
        "find +442079460201",
        "findings",
        "stats --by channel",
        "plan --channel alerts",
        "workers",
        "reconcile",
    ],
};

pub const EIGHTH: Release = Release {
    commit: "4d73411",
    stopped_at: "2027-01-01 10:41:54+00",
    channels: &[],
    commands: &[
        "list",
        "explain login/1/1",
        "find +442079460301",
        "findings",
        "stats --by channel",
        "plan --channel codes",
        "workers",
        "reconcile",
    ],
};

/// Two reminders have failed, but one of them was cancelled afterwards.
pub const RESEND_FAILED: &str =
    "resolve --channel paced --phase failed --resend --expect 1 --yes --by ann --reason repaired";

pub const NINTH: Release = Release {
    commit: "25dd1e2",
    stopped_at: "2027-01-02 00:33:22+00",
    channels: &[],
    commands: &[
        "check",
        "status",
        "list",
        "explain login/1/1",
        "explain offer/3",
        "find +442079460401",
        "findings",
        "stats --by channel",
        "plan --channel codes",
        "workers",
        "reconcile",
    ],
};

pub const TENTH: Release = Release {
    commit: "2188bc3",
    stopped_at: "2027-01-02 16:05:25+00",
    ..NINTH
};

pub const ELEVENTH: Release = Release {
    commit: "3d2f146",
    stopped_at: "2027-01-04 05:37:15+00",
    channels: &[],
    commands: &[
        "check",
        "status",
        "list",
        "explain login/1/1",
        "explain offer/3",
        "find +442079460401",
        "findings",
        "stats --by channel",
        "plan --channel codes",
        "workers",
        "reconcile",
        // The ledger has no decision until this command makes one.
        RESEND_FAILED,
        "decisions",
    ],
};

pub const TWELFTH: Release = Release {
    commit: "92026ec",
    stopped_at: "2027-01-08 17:57:29+00",
    ..ELEVENTH
};

pub const RELEASES: [Release; 12] = [
    FIRST, SECOND, THIRD, FOURTH, FIFTH, SIXTH, SEVENTH, EIGHTH, NINTH, TENTH, ELEVENTH, TWELFTH,
];

/// The release whose documented interfaces must keep working. Only its folder has their fixtures.
pub const PREVIOUS: Release = TWELFTH;
