//! Administration of the shared broker with `rabbitmqctl`.

use crate::{World, broker};

/// Adds a user with full permissions on the world's virtual host.
pub async fn add_user(world: &World, name: &str, password: &str) {
    manage_users("add_user", &[name, password]).await;
    set_permissions(world, name, [".*"; 3]).await;
}

/// Sets the patterns of what a user may configure, write and read on the world's virtual host.
pub async fn set_permissions(world: &World, user: &str, [configure, write, read]: [&str; 3]) {
    let arguments = [user, world.broker.vhost(), configure, write, read];
    manage_users("set_permissions", &arguments).await;
}

pub async fn delete_user(name: &str) {
    manage_users("delete_user", &[name]).await;
}

/// Calls the broker's function behind the command of that name, which saves a second of CPU time.
async fn manage_users(function: &str, arguments: &[&str]) {
    let arguments = String::from_iter(arguments.iter().map(|it| format!("<<{it:?}>>, ")));
    let call = format!(r#"rabbit_auth_backend_internal:{function}({arguments}<<"tests">>)."#);
    assert_eq!(broker::eval(&call).await.as_deref(), Some("ok"), "{call}");
}

/// Runs rabbitmqctl on the world's virtual host.
pub async fn ctl(world: &World, arguments: &[&str]) -> String {
    let vhost = world.broker.url.path().trim_start_matches('/').to_owned();
    let (command, rest) = arguments.split_first().expect("a command");
    rabbitmqctl(&[&[*command, "-p", &vhost], rest].concat()).await
}

pub async fn rabbitmqctl(arguments: &[&str]) -> String {
    let (program, command_line) = rabbitmqctl_command();
    let done = tokio::process::Command::new(program)
        .args(command_line)
        .arg("-q")
        .args(arguments)
        .output()
        .await
        .expect("rabbitmqctl can be run");
    let stderr = String::from_utf8_lossy(&done.stderr);
    assert!(done.status.success(), "{arguments:?}: {stderr}");
    String::from_utf8_lossy(&done.stdout).into_owned()
}

pub fn rabbitmqctl_command() -> (String, Vec<String>) {
    let command_line =
        std::env::var("NUNCIO_RABBITMQCTL").expect("NUNCIO_RABBITMQCTL is set: run scripts/test");
    let mut command_line = command_line.split_whitespace().map(str::to_owned);
    (
        command_line.next().expect("a program"),
        command_line.collect(),
    )
}
