//! TLS to the database.

use std::net::SocketAddr;

use nuncio::ledger::Ledger;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional};
use tokio::net::{TcpListener, TcpStream};
use tokio_rustls::TlsAcceptor;

use super::privileges::sms;
use crate::harness::World;
use crate::harness::tls::{CertificateAuthority, Clients};

/// Terminates TLS in front of the world's database.
async fn serve(world: &World, acceptor: TlsAcceptor) -> SocketAddr {
    let server = world
        .database
        .url
        .socket_addrs(|| Some(5432))
        .expect("an address");
    let listener = TcpListener::bind("127.0.0.1:0").await.expect("a free port");
    let address = listener.local_addr().expect("bound");
    tokio::spawn(async move {
        while let Ok((mut client, _)) = listener.accept().await {
            let (acceptor, server) = (acceptor.clone(), server.clone());
            tokio::spawn(async move {
                let _ssl_request = client.read_u64().await?;
                client.write_all(b"S").await?;
                let mut client = acceptor.accept(client).await?;
                copy_bidirectional(&mut client, &mut TcpStream::connect(&server[..]).await?).await
            });
        }
    });
    address
}

#[tokio::test(flavor = "multi_thread")]
async fn sslrootcert_system_verifies_the_server_with_the_systems_authorities() {
    let world = World::new().await;
    let (issuer, other) = (CertificateAuthority::new(), CertificateAuthority::new());
    let address = serve(&world, issuer.server(2999, Clients::All)).await;
    let mut config = sms(&world).database_via(address);
    let roots = world.file(&config).with_extension("pem");
    for (query, variable) in [
        ("sslrootcert=system", None),
        ("sslmode=verify-full&sslrootcert=system", None),
        ("", Some(("PGSSLROOTCERT", "system".to_owned()))),
    ] {
        config.database_url().set_query(Some(query));
        let mut variables = vec![("SSL_CERT_FILE", roots.display().to_string())];
        variables.extend(variable);
        for (trusted, connects) in [(&issuer, true), (&other, false)] {
            std::fs::write(&roots, &trusted.pem).unwrap();
            let ended = world.nuncio_with(&config, &["workers"], &variables).await;
            assert_eq!(ended.code == Some(0), connects, "{query}: {ended:?}");
            assert_eq!(
                ended.stderr.contains("invalid peer certificate"),
                !connects,
                "{ended:?}"
            );
        }
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn each_connection_reads_the_certificate_files_again() {
    let world = World::new().await;
    let (issuer, other) = (CertificateAuthority::new(), CertificateAuthority::new());
    let address = serve(&world, issuer.server(2999, Clients::All)).await;
    let mut config = sms(&world).database_via(address);
    let roots = world.file(&config).with_extension("pem");
    let query = format!("sslmode=verify-full&sslrootcert={}", roots.display());
    config.database_url().set_query(Some(&query));
    let ledger = Ledger::open(config.database_url().as_str()).unwrap();
    for (trusted, connects) in [(&issuer, true), (&other, false), (&issuer, true)] {
        std::fs::write(&roots, &trusted.pem).unwrap();
        let result = ledger.connect().await;
        assert_eq!(result.is_ok(), connects, "{result:?}");
    }
}
