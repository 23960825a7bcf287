//! How an operator gets in at a secured node, and that its secrets reach no other user of the machine.

use std::fs;
use std::io::{Read, Write};
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;
use std::process::{Command, Output};
use std::sync::mpsc;
use std::thread;

use testkit::node::{CLUSTER, Node};

use crate::binary::{YAKT, start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::http::https::create_certificates;
use crate::http::users_fixture::{AUTHORIZED, basic_auth};

fn run(directory: &Path, line: &str) -> Output {
    yakt_command(directory, &line.split(' ').collect::<Vec<_>>()).output().unwrap()
}

/// The files and directories from this path on, with their modes and their contents.
fn read_tree(path: &Path) -> Vec<(String, u32, String)> {
    let mode = fs::metadata(path).unwrap().permissions().mode() & 0o777;
    let text = String::from_utf8_lossy(&fs::read(path).unwrap_or_default()).into_owned();
    let children = fs::read_dir(path)
        .into_iter()
        .flatten()
        .flat_map(|entry| read_tree(&entry.unwrap().path()));
    [(path.display().to_string(), mode, text)].into_iter().chain(children).collect()
}

#[test]
fn token_is_private_and_new_at_each_start() {
    let directory = temp_directory();
    let path = directory.path();
    let config = AUTHORIZED.to_owned() + "controller.quorum.bootstrap.servers=127.0.0.1:1";
    let node = start_standalone(path, "trace", AUTHORIZED).with_token(path);
    let token = successful_stdout(run(path, "token -c node.properties")).trim_end().to_owned();
    assert_eq!(successful_stdout(run(path, "token data")).trim_end(), token);
    assert_eq!(read_tree(&path.join("data/http-token"))[0].1, 0o600);
    let response = node.http_request(
        "POST",
        "/create_topic",
        r#"{"name": "TopicRecord", "fields": {"name": "Likes"}}"#,
    );
    assert!(response.starts_with("HTTP/1.1 200"), "{response}");
    for source in ["-c node.properties", "data"] {
        let history = successful_stdout(run(path, &format!("tail {source} --until now")));
        assert!(
            history.contains("Token:operator") && history.contains("created Likes"),
            "{history}"
        );
    }
    let mut texts = successful_stdout(run(path, "report node.properties -o -"));
    assert!(texts.contains("\"voters\""), "{texts}");
    fs::write(path.join("backup.properties"), config.replace("127.0.0.1:1", node.kafka_address()))
        .unwrap();
    successful_stdout(run(path, "backup -c backup.properties -o backups"));
    texts.extend(read_tree(&path.join("backups")).into_iter().map(|(.., text)| text));
    texts += &node.stop();
    assert!(!run(path, "token data").status.success());

    let mut node = start_standalone(path, "trace", AUTHORIZED);
    for header in [format!("Bearer {token}"), basic_auth("any", &token), basic_auth(&token, "x")] {
        node.authorization = Some(header);
        assert!(node.http_request("GET", "/v1/acls", "").starts_with("HTTP/1.1 401"));
    }
    texts += &node.stop();
    assert!(!texts.contains(&token[token.len() - 20..]));
}

/// The certificate does not name the listener, and the file has neither a trust store nor a login that HTTP takes.
#[test]
fn tail_reads_at_an_https_listener_with_the_token() {
    let directory = create_certificates();
    let lines = format!(
        "process.roles=controller\nnode.id=1\nlisteners=CONTROLLER://127.0.0.1:0\n{}\n\
         yakt.http.listeners=https://:0\nssl.keystore.location=carol.pem",
        AUTHORIZED.lines().next().unwrap()
    );
    let _node = Node::spawn(Path::new(YAKT), directory.path(), "info", &lines);
    let history = successful_stdout(run(directory.path(), "tail node.properties"));
    assert!(history.contains("became the active controller"), "{history}");
}

/// The port and the requests of another program, which asks for a password.
fn listen_as_other_program() -> (u16, mpsc::Receiver<String>) {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (port, (sender, requests)) = (listener.local_addr().unwrap().port(), mpsc::channel());
    thread::spawn(move || {
        for mut stream in listener.incoming().flatten() {
            let mut request = [0; 4_096];
            let length = stream.read(&mut request).unwrap_or(0);
            sender.send(String::from_utf8_lossy(&request[..length]).to_lowercase()).ok();
            stream.write_all(b"HTTP/1.1 401 Unauthorized\r\nContent-Length: 0\r\n\r\n").ok();
        }
    });
    (port, requests)
}

#[test]
fn commands_send_no_login_over_http_that_their_settings_protect() {
    let directory = create_certificates();
    let (port, requests) = listen_as_other_program();
    for (protocol, mechanism, module, is_sent) in [
        ("SASL_SSL", "PLAIN", "plain.Plain", false),
        ("SASL_SSL", "SCRAM-SHA-512", "scram.Scram", false),
        ("SASL_PLAINTEXT", "SCRAM-SHA-512", "scram.Scram", false),
        ("SASL_PLAINTEXT", "PLAIN", "plain.Plain", true),
    ] {
        let login = format!(
            "security.protocol={protocol}\nsasl.mechanism={mechanism}\nssl.truststore.type=PEM\nssl.truststore.location=ca.pem\n\
             sasl.jaas.config=org.apache.kafka.common.security.{module}LoginModule required username=a password=b;"
        );
        fs::write(directory.path().join("login"), login).unwrap();
        for command in ["tail", "diff --since 1h", "status", "dump", "report -o -"] {
            let output = run(
                directory.path(),
                &format!("{command} http://127.0.0.1:{port} --command-config login"),
            );
            let requests: String = requests.try_iter().collect();
            assert!(requests.contains("/v1/"), "{command}: {output:?}");
            assert_eq!(
                requests.contains("authorization"),
                is_sent,
                "{command} {protocol} {mechanism}"
            );
            assert_eq!(
                String::from_utf8_lossy(&output.stderr).contains("login is not sent"),
                !is_sent,
                "{output:?}"
            );
        }
    }
}

/// The file was edited after the start, or the node was started with an override.
#[test]
fn program_at_the_configured_port_gets_neither_the_token_nor_a_password() {
    let directory = temp_directory();
    let path = directory.path();
    let _node = start_standalone(path, "info", AUTHORIZED);
    let (port, requests) = listen_as_other_program();
    let file = fs::read_to_string(path.join("node.properties")).unwrap();
    let file = format!("{file}\nyakt.http.listeners=http://127.0.0.1:{port}\n");
    fs::write(path.join("node.properties"), &file).unwrap();
    successful_stdout(run(path, "tail node.properties"));
    assert_eq!(requests.try_iter().count(), 0);

    // A copy of the directory is not that of a node on this machine.
    fs::create_dir(path.join("copy")).unwrap();
    fs::copy(path.join("data/http-token"), path.join("copy/http-token")).unwrap();
    fs::write(path.join("copy/http-address"), format!("http://127.0.0.1:{port}")).unwrap();
    fs::write(path.join("node.properties"), file + "log.dirs=copy").unwrap();
    run(path, "tail node.properties");
    let requests: String = requests.try_iter().collect();
    assert!(requests.contains("/v1/") && !requests.contains("authorization"), "{requests}");
}

#[test]
fn files_with_secrets_are_private_under_any_umask() {
    let directory = temp_directory();
    let path = directory.path();
    let run_with_umask = |line: &str| {
        let script = format!("umask 0; exec \"$0\" {line}");
        successful_stdout(
            Command::new("sh")
                .args(["-c", &script, YAKT])
                .current_dir(path)
                .env_clear()
                .output()
                .unwrap(),
        )
    };
    let node_file = |name: &str, roles: &str, listeners: &str| {
        let text = format!(
            "process.roles={roles}\nnode.id=3000\ncontroller.quorum.voters=3000@127.0.0.1:1\n\
             controller.listener.names=CONTROLLER\nlisteners={listeners}CONTROLLER://127.0.0.1:1\nlog.dirs={name}"
        );
        fs::write(path.join(format!("{name}.properties")), text).unwrap();
    };
    start_standalone(path, "info", "").stop();
    node_file("combined", "broker,controller", "PLAINTEXT://:9092,");
    ["formatted", "migrated"].into_iter().for_each(|name| node_file(name, "controller", ""));
    run_with_umask("split combined.properties");
    run_with_umask(&format!("format -t {CLUSTER} -c formatted.properties"));
    run_with_umask("export -c node.properties --controllers 3000@127.0.0.1:1 -o back");
    run_with_umask("take-over -c migrated.properties --from back/3000");
    let outputs = [
        "combined-broker.properties",
        "combined-controller.properties",
        "data",
        "formatted",
        "back",
        "migrated",
    ];
    for (name, mode, _) in outputs.iter().flat_map(|name| read_tree(&path.join(name))) {
        assert_eq!(mode & 0o077, 0, "{name}");
    }
}

#[tokio::test]
async fn embedded_node_makes_its_directory_private() {
    let directory = temp_directory();
    fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o755)).unwrap();
    let _node = yakt::Node::builder(directory.path()).start().await.unwrap();
    assert_eq!(fs::metadata(directory.path()).unwrap().permissions().mode() & 0o777, 0o700);
}
