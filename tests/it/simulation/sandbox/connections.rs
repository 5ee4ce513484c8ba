//! Keep-alive and shutdown.

use serde_json::json;
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;

use super::{Cut, Provider, message, request};

#[tokio::test]
async fn a_connection_is_kept_alive_between_requests() {
    let provider = Provider::start().await;
    let mut stream = TcpStream::connect(provider.address).await.unwrap();
    for reference in ["a", "b"] {
        let body = message(reference);
        stream
            .write_all(request("POST", "/send", None, false, &body).as_bytes())
            .await
            .unwrap();
        let (mut text, mut chunk) = (String::new(), [0_u8; 1024]);
        while !text.ends_with('}') {
            let read = stream.read(&mut chunk).await.unwrap();
            assert!(read > 0, "closed: {text}");
            text.push_str(&String::from_utf8_lossy(&chunk[..read]));
        }
    }
    assert_eq!(provider.summary().await["sent"], 2);
}

#[tokio::test]
async fn shutdown_cuts_hanging_requests_and_stops_the_server() {
    let provider = Provider::with_plan(json!({"script": {"*": ["hang"]}})).await;
    let hanging = provider.send_in_background("r", None);
    provider.wait("r&wait_for=1").await;
    drop(provider.stop);
    assert!(provider.task.await.unwrap().is_ok());
    assert_eq!(hanging.await.unwrap(), Err(Cut));
}
