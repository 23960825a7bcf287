//! A setting without effect appears in the log, in `yakt status` and in `yakt doctor`, until its remedy is applied.

use std::path::Path;

use crate::binary::{start_standalone, successful_stdout, temp_directory, yakt_command};
use crate::health::assert_problems_reported;
use crate::requests::{BROKER, set_config_request};

#[test]
fn stored_value_that_overrides_the_file_is_reported() {
    let directory = temp_directory();
    let address = testkit::ports::free_address();
    let keys = format!(
        "listeners=CONTROLLER://{address}\ncontroller.quorum.bootstrap.servers={address}\nlog.retention.hours=1"
    );
    let start = |more: &str| start_standalone(directory.path(), "info", &format!("{keys}\n{more}"));
    start("").stop();
    let node = start("min.insync.replicas=2");
    let run = |args: &[&str]| yakt_command(directory.path(), args).output().unwrap();
    let remedy = format!(
        "`kafka-configs.sh --bootstrap-controller {} --alter --entity-type brokers --entity-default \
         --add-config min.insync.replicas=2`",
        node.kafka_address()
    );
    node.wait_for_log(&remedy);
    assert_problems_reported(&node, &["ineffective_settings"]);
    let status = String::from_utf8(run(&["status", node.kafka_address()]).stdout).unwrap();
    let doctor = successful_stdout(run(&["doctor", "node.properties"]));
    assert!(status.contains(&remedy) && doctor.contains(&remedy), "{status}{doctor}");

    for (key, value) in [("min.insync.replicas", "2"), ("log.retention.ms", "5")] {
        let response = node.send_request(&set_config_request(BROKER, "", key, value), 1);
        assert_eq!(response.responses[0].error_code, 0);
    }
    let note = "log.retention.hours=1 in the file has no effect; log.retention.ms=5 is stored";
    node.wait_for_log(note);
    node.wait_for_response_text("/v1/health", r#""status":"healthy""#);
    let status = successful_stdout(run(&["status", node.kafka_address()]));
    assert!(status.contains(&format!("Note        Controller 3000: {note}")), "{status}");
    assert!(
        status.ends_with("Cluster is healthy.\n") && !status.contains("kafka-configs"),
        "{status}"
    );
}

#[test]
fn missing_client_configuration_is_reported_until_it_exists() {
    let directory = temp_directory();
    let file = Path::new("brokers.properties");
    let key = format!("yakt.moves.client.config={}", file.display());
    let node = start_standalone(directory.path(), "info", &key);
    node.wait_for_log("yakt.moves.client.config: cannot read brokers.properties");
    assert_problems_reported(&node, &["ineffective_settings"]);
    std::fs::write(directory.path().join(file), "security.protocol=PLAINTEXT\n").unwrap();
    node.wait_for_response_text("/v1/health", r#""status":"healthy""#);
}

#[test]
fn password_in_joined_lines_of_the_client_configuration_is_not_shown() {
    let directory = temp_directory();
    let write = |text: &str| std::fs::write(directory.path().join("login"), text).unwrap();
    let files = [
        "security.protocol=SASL_PLAINTEXT sasl.jaas.config=M required password=\"73915468\";",
        "security.protocol=SASL_PLAINTEXT\nsasl.mechanism=PLAIN sasl.jaas.config=M required password=\"73915468\";",
        "security.protocol=SSL\nssl.truststore.location=a ssl.truststore.password=73915468",
    ];
    write(files[0]);
    let node = start_standalone(directory.path(), "info", "yakt.moves.client.config=login");
    node.wait_for_response_text("/v1/health", "yakt.moves.client.config is missing or invalid");
    let mut text = node.http_get("/v1/health") + &node.stop();
    for file in files {
        write(file);
        let output = yakt_command(directory.path(), &["doctor", "node.properties"]).output();
        let output = String::from_utf8(output.unwrap().stdout).unwrap();
        assert!(output.contains("each key needs a line of its own"), "{output}");
        text += &output;
    }
    assert!(!text.contains("73915468"), "{text}");
}
