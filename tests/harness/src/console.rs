//! The address of a worker's web console.

use std::net::SocketAddr;

use crate::Worker;

pub async fn address(worker: &mut Worker) -> SocketAddr {
    let line = worker.wait_for_log("console listening").await;
    let (_, address) = line
        .split_once("address=")
        .expect("the log has the address");
    address.trim().parse().expect("an address")
}
