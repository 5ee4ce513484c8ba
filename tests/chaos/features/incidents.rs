//! The incidents of a round, and their alerts at two destinations, of which the first always fails.

use std::net::SocketAddr;
use std::sync::{Arc, Mutex};

use axum::extract::State;
use axum::http::StatusCode;
use axum::routing::post;
use axum::{Json, Router};
use chrono::{TimeDelta, Utc};
use nuncio::domain::health::Level;
use nuncio::domain::health::history::FindingKey;
use nuncio::domain::health::incident::Incident;
use nuncio::domain::health::incident::fault::Fault;
use serde_json::{Value, json};
use uuid::Uuid;

use super::stage::Stage;
use crate::harness::Deadline;
use crate::tally::Tally;

/// The incident that [`add_ended`] stores.
const ENDED: Uuid = Uuid::max();

/// The posts that each destination has got.
#[derive(Default)]
pub struct Pagers {
    refused: Mutex<Vec<Value>>,
    accepted: Mutex<Vec<Value>>,
}

impl Pagers {
    pub fn router(self: &Arc<Self>) -> Router {
        let refuse = async |State(pagers): State<Arc<Self>>, Json(body): Json<Value>| {
            pagers.refused.lock().expect("not poisoned").push(body);
            StatusCode::SERVICE_UNAVAILABLE
        };
        let accept = async |State(pagers): State<Arc<Self>>, Json(body): Json<Value>| {
            pagers.accepted.lock().expect("not poisoned").push(body);
            StatusCode::ACCEPTED
        };
        Router::new()
            .route("/failing", post(refuse))
            .route("/healthy", post(accept))
            .with_state(self.clone())
    }

    /// Usually returns at once. A worker that was stopped while it posted keeps its lease for a minute.
    pub async fn await_posts(&self, stage: &Stage<'_>) {
        let mut patience = Deadline::new();
        while !self.has_ended_incident() && !patience.has_expired() {
            stage.clock().sleep_until(stage.clock().now() + 250).await;
        }
    }

    fn has_ended_incident(&self) -> bool {
        has_post(&self.refused, ENDED, "trigger")
            && has_post(&self.accepted, ENDED, "trigger")
            && has_post(&self.accepted, ENDED, "resolve")
    }

    /// An incident stays open for five minutes after its fault, so the end of a round still shows a second one.
    pub async fn violations(
        &self,
        stage: &Stage<'_>,
        may_crash: bool,
        tally: &mut Tally,
    ) -> Vec<String> {
        let query = sqlx::query_as::<_, (String, bool)>(
            "select record::text, exists (
                select from incident_change where subject_id = id and alert_due_at(alert_states, 'pagerduty 2') is null)
             from incident where ended_at is null",
        );
        let open = query
            .fetch_all(&mut stage.world.database.session().await)
            .await;
        let (mut faults, mut found) = (Vec::new(), Vec::new());
        if !self.has_ended_incident() {
            found.push("a destination lacks a post of the ended incident".to_owned());
        }
        for (record, is_posted) in open.expect("the ledger can be read") {
            let incident: Incident = serde_json::from_str(&record).expect("an incident");
            tally.count("incidents: posted", is_posted.into());
            if is_posted && !has_post(&self.accepted, incident.id, "trigger") {
                found.push(format!("recorded as posted, but not received: {record}"));
            }
            let Some(fault) = incident.fault.clone() else {
                continue;
            };
            tally.count(
                &format!(
                    "incidents: {}",
                    json!(fault)["kind"].as_str().expect("a string")
                ),
                1,
            );
            if matches!(fault, Fault::Crash { .. }) && !may_crash {
                found.push(format!("a crash, but no worker died: {record}"));
            }
            if faults.contains(&fault) {
                found.push(format!("two open incidents of one fault: {record}"));
            }
            faults.push(fault);
        }
        found
    }
}

/// The configuration of both destinations. Only PagerDuty's format has the incident's id.
pub fn sections(address: SocketAddr) -> String {
    String::from_iter(["failing", "healthy"].map(|path| {
        format!(
            "[[alerts]]\nurl = \"http://{address}/{path}\"\nformat = \"pagerduty\"\n\
             routing_key = \"key\"\nlevel = \"warning\"\n"
        )
    }))
}

/// Stores an incident with two changes to post, once the fault is over. A round may be too short to open one.
pub async fn add_ended(stage: &Stage<'_>) {
    stage.fault_over.cancelled().await;
    let [began, ended] = [20, 10].map(|age| Utc::now() - TimeDelta::minutes(age));
    let key = FindingKey {
        code: "silent".into(),
        ..FindingKey::default()
    };
    let incident = Incident {
        ended_at: Some(ended),
        ..Incident::new(ENDED, key, Level::Warning, began)
    };
    let insert = "with changes as (
            insert into incident_change (subject_id, is_incident, event, at, is_critical, was_critical, count, total)
            values ($1, true, 'began', $2, false, false, 0, 0), ($1, true, 'ended', $3, false, false, 0, 0))
        insert into incident (id, began_at, ended_at, record) values ($1, $2, $3, $4::jsonb)";
    sqlx::query(insert)
        .bind(ENDED)
        .bind(began)
        .bind(ended)
        .bind(json!(incident).to_string())
        .execute(&mut stage.world.database.session().await)
        .await
        .expect("the ledger can be written");
}

fn has_post(posts: &Mutex<Vec<Value>>, incident: Uuid, action: &str) -> bool {
    let posts = posts.lock().expect("not poisoned");
    posts.iter().any(|post| {
        post["event_action"] == action && post["dedup_key"] == format!("nuncio-{incident}")
    })
}
