//! The history of findings and `retention.prune_every`, which all workers share, under the round's faults.

use crate::harness::World;

/// Passes run throughout the round, so the judge would see anything recent that they deleted.
pub const SECTION: &str = "[retention]\nprune_every = \"2s\"\n";

/// Adds a finding for the pruning to delete. A later evaluation would repair a second open record,
/// so a trigger keeps the evidence.
pub async fn prepare(world: &World) {
    let statements = "
        insert into finding (id, code, sources, is_critical, was_critical, count, total, began_at, is_confirmed, checked_at, ended_at)
        values (gen_random_uuid(), 'silent', '{}', false, false, 0, 0, 'epoch', true, 'epoch', 'epoch');
        insert into prune_schedule values ('epoch', 'epoch');
        create table doubled_finding (code text);
        create function find_doubled() returns trigger language plpgsql as 'begin
            insert into doubled_finding select code from finding where ended_at is null
            group by code, channel, provider, country, outbox having count(*) > 1; return null; end';
        create trigger doubled after insert on finding execute function find_doubled()";
    let prepared = sqlx::raw_sql(statements).execute(&world.database.pool);
    prepared.await.expect("the ledger can be written");
}

/// A gap postpones pruning beyond the round.
pub async fn violations(world: &World) -> Vec<String> {
    let query = "
        select 'two open records of ' || code from doubled_finding
        union select 'two open records of ' || code from finding where ended_at is null
            group by code, channel, provider, country, outbox having count(*) > 1
        union select 'not exactly one beginning of ' || code from finding f
            where (select count(*) from incident_change where subject_id = f.id and event = 'began') <> is_confirmed::int
                and began_at > 'epoch'
        union select 'nothing was pruned' from finding
            where ended_at = 'epoch' and not exists (select from gap)";
    let found = sqlx::query_scalar(query)
        .fetch_all(&mut world.database.session().await)
        .await;
    found.expect("the ledger can be read")
}
