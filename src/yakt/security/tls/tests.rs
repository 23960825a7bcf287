use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::path::Path;

use rcgen::{BasicConstraints, CertificateParams, DnType, IsCa, Issuer, KeyPair};
use rustls::pki_types::{ServerName, UnixTime};
use rustls::{ClientConnection, ServerConnection};
use tempfile::TempDir;

use super::active_config::iana_suite_name;
use super::*;
use yakt_core::settings::per_listener_keys::PerListenerKeys;

/// An authority that signs for a test.
struct Authority {
    issuer: Issuer<'static, KeyPair>,
    pem: String,
}

/// A certificate with its key, both as PEM.
struct Signed {
    certificate: String,
    key: String,
}

impl Signed {
    fn combined_pem(&self) -> String {
        format!("{}{}", self.key, self.certificate)
    }
}

fn certificate_params(common_name: &str, names: &[&str]) -> CertificateParams {
    let names: Vec<String> = names.iter().map(|name| (*name).to_owned()).collect();
    let mut params = CertificateParams::new(names).unwrap();
    params.distinguished_name = rcgen::DistinguishedName::new();
    if !common_name.is_empty() {
        params.distinguished_name.push(DnType::CommonName, common_name);
    }
    params
}

impl Authority {
    fn new(name: &str) -> Self {
        let key = KeyPair::generate().unwrap();
        let mut params = certificate_params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let pem = params.self_signed(&key).unwrap().pem();
        Self { issuer: Issuer::new(params, key), pem }
    }

    fn issue_certificate(&self, common_name: &str, names: &[&str]) -> Signed {
        let key = KeyPair::generate().unwrap();
        let certificate =
            certificate_params(common_name, names).signed_by(&key, &self.issuer).unwrap().pem();
        Signed { certificate, key: key.serialize_pem() }
    }
}

fn tls_keys(entries: &[(&str, &str)]) -> TlsKeys {
    let properties: BTreeMap<String, String> =
        entries.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect();
    TlsKeys::read(&PerListenerKeys::new(&properties, "CONTROLLER"), false).unwrap()
}

fn file_path(folder: &TempDir, name: &str) -> String {
    folder.path().join(name).to_str().unwrap().to_owned()
}

fn write_file(folder: &TempDir, name: &str, text: &str) -> String {
    fs::write(folder.path().join(name), text).unwrap();
    file_path(folder, name)
}

const ALL: TlsUse = TlsUse { serves: true, asks: true, dials: true };

/// A node with these stores that asks for certificates and dials.
fn load_node_tls(
    key_store: &str,
    trust_store: &str,
    extra_entries: &[(&str, &str)],
) -> anyhow::Result<Tls> {
    let stores = [
        ("ssl.keystore.location", key_store),
        ("ssl.truststore.location", trust_store),
        ("ssl.client.auth", "required"),
    ];
    Tls::load(&tls_keys(&[&stores, extra_entries].concat()), ALL)
}

/// What each side shows the other when `client` dials `server` by this name.
fn run_handshake(
    server: &Tls,
    client: &Tls,
    name: &str,
) -> Result<Vec<CertificateDer<'static>>, String> {
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let mut client = ClientConnection::new(client.client(), name).unwrap();
    let mut server = ServerConnection::new(server.server()).unwrap();
    for _ in 0..8 {
        let mut wire = Vec::new();
        while client.wants_write() {
            client.write_tls(&mut wire).unwrap();
        }
        server.read_tls(&mut wire.as_slice()).unwrap();
        server.process_new_packets().map_err(|error| format!("server: {error}"))?;
        let mut wire = Vec::new();
        while server.wants_write() {
            server.write_tls(&mut wire).unwrap();
        }
        client.read_tls(&mut wire.as_slice()).unwrap();
        client.process_new_packets().map_err(|error| format!("client: {error}"))?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    client.writer().write_all(b"x").unwrap();
    let mut wire = Vec::new();
    client.write_tls(&mut wire).unwrap();
    server.read_tls(&mut wire.as_slice()).unwrap();
    server.process_new_packets().unwrap();
    let mut received_byte = [0];
    server.reader().read_exact(&mut received_byte).unwrap();
    assert_eq!(received_byte, *b"x");
    Ok(server.peer_certificates().unwrap_or_default().to_vec())
}

#[test]
fn nodes_with_same_authority_authenticate_mutually() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority");
    let trust_store = write_file(&folder, "ca.pem", &authority.pem);
    let first_key_store = write_file(
        &folder,
        "1.pem",
        &authority.issue_certificate("kafka1", &["one", "127.0.0.1"]).combined_pem(),
    );
    let second_key_store = write_file(
        &folder,
        "2.pem",
        &authority.issue_certificate("kafka2", &["two"]).combined_pem(),
    );
    let first_node = load_node_tls(&first_key_store, &trust_store, &[]).unwrap();
    let rule = ("ssl.principal.mapping.rules", "RULE:^CN=(.*)$/$1/U");
    let second_node = load_node_tls(&second_key_store, &trust_store, &[rule]).unwrap();

    let peer_chain = run_handshake(&first_node, &second_node, "one").unwrap();
    assert_eq!(first_node.principal(Some(&peer_chain)).unwrap(), "User:CN=kafka2");
    let key = CertificateInfo::read(&peer_chain[0]).unwrap().public_key;
    assert!(second_node.is_own_key(&key) && !first_node.is_own_key(&key));
    let peer_chain = run_handshake(&second_node, &first_node, "two").unwrap();
    assert_eq!(second_node.principal(Some(&peer_chain)).unwrap(), "User:KAFKA1");
    assert!(run_handshake(&first_node, &second_node, "127.0.0.1").is_ok());
    assert_eq!(first_node.principal(None).unwrap(), "User:ANONYMOUS");

    let error = run_handshake(&first_node, &second_node, "three").unwrap_err();
    assert!(error.contains("\"three\"") && error.contains("valid for one or 127.0.0.1"), "{error}");
}

#[test]
fn certificate_of_unknown_authority_is_rejected() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority");
    let trusted_node = authority.issue_certificate("a", &["a"]);
    let other_authority = Authority::new("authority");
    let trust_store = write_file(&folder, "ca.pem", &authority.pem);
    let trusted_node = load_node_tls(
        &write_file(&folder, "a.pem", &trusted_node.combined_pem()),
        &trust_store,
        &[],
    )
    .unwrap();
    let unknown_key_store = write_file(
        &folder,
        "b.pem",
        &other_authority.issue_certificate("a", &["a"]).combined_pem(),
    );
    let unknown_node = load_node_tls(&unknown_key_store, &trust_store, &[]).unwrap();
    assert!(run_handshake(&trusted_node, &unknown_node, "a").unwrap_err().starts_with("server: "));
    assert!(run_handshake(&unknown_node, &trusted_node, "a").unwrap_err().starts_with("client: "));
}

#[test]
fn certificate_in_trust_store_is_always_trusted() {
    let folder = TempDir::new().unwrap();
    let key = KeyPair::generate().unwrap();
    let mut params = certificate_params("a", &["a"]);
    params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    params.not_after = rcgen::date_time_ymd(2001, 1, 1);
    let certificate = params.self_signed(&key).unwrap().pem();
    let key_store = write_file(&folder, "a.pem", &format!("{}{certificate}", key.serialize_pem()));
    let tls =
        load_node_tls(&key_store, &write_file(&folder, "trusted.pem", &certificate), &[]).unwrap();
    assert!(run_handshake(&tls, &tls, "a").is_ok());
    assert!(run_handshake(&tls, &tls, "b").unwrap_err().contains("only valid for"));
    assert_eq!(tls.ends_at(), Some(978_307_200_000));
}

#[test]
fn only_authorities_of_the_own_certificate_count_for_its_expiry() {
    let folder = TempDir::new().unwrap();
    let params = |name: &str, year: i32| {
        let mut params = certificate_params(name, &[]);
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.not_after = rcgen::date_time_ymd(year, 1, 1);
        params
    };
    let [root_key, middle_key, other_key] = [(); 3].map(|()| KeyPair::generate().unwrap());
    let root = |year, key: &KeyPair| params("root", year).self_signed(key).unwrap().pem();
    let (old_root, renewed_root) = (root(2001, &root_key), root(2100, &root_key));
    let (old_namesake, new_namesake) = (root(2000, &other_key), root(2100, &other_key));
    let root_issuer = Issuer::new(params("root", 2001), root_key);
    let pem = params("middle", 2050).signed_by(&middle_key, &root_issuer).unwrap().pem();
    let middle = Authority { issuer: Issuer::new(params("middle", 2050), middle_key), pem };
    let key_store =
        write_file(&folder, "a.pem", &middle.issue_certificate("a", &["a"]).combined_pem());
    let (year_2001, year_2050) = (978_307_200_000, 2_524_608_000_000);
    for (roots, subject, ends_at) in [
        ([&old_root, &new_namesake], "CN=root", year_2001),
        ([&old_root, &renewed_root], "CN=middle", year_2050),
        ([&old_namesake, &renewed_root], "CN=middle", year_2050),
    ] {
        let text = format!("{}{}{}", roots[0], roots[1], middle.pem);
        let tls = load_node_tls(&key_store, &write_file(&folder, "ca.pem", &text), &[]).unwrap();
        let authority = tls.first_expiring_authority().unwrap();
        assert_eq!((&*authority.subject, authority.ends_at), (subject, ends_at));
    }
}

#[test]
fn common_name_is_used_without_dns_names() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority");
    let trust_store = write_file(&folder, "ca.pem", &authority.pem);
    let tls = |common_name: &str, names: &[&str]| {
        load_node_tls(
            &write_file(
                &folder,
                "a.pem",
                &authority.issue_certificate(common_name, names).combined_pem(),
            ),
            &trust_store,
            &[],
        )
        .unwrap()
    };
    for (common_name, names, dialled_host, is_accepted) in [
        ("kafka1.local", &[][..], "kafka1.local", true),
        ("Kafka1.local", &["127.0.0.1"], "kafka1.LOCAL", true),
        ("*.local.net", &[], "kafka1.local.net", true),
        ("*.local.net", &[], "a.kafka1.local.net", false),
        ("*.net", &[], "local.net", false),
        ("kafka1.local", &["kafka2.local"], "kafka1.local", false),
        ("127.0.0.1", &[], "127.0.0.1", false),
    ] {
        let tls = tls(common_name, names);
        assert_eq!(
            run_handshake(&tls, &tls, dialled_host).is_ok(),
            is_accepted,
            "{common_name} {names:?} as {dialled_host}"
        );
    }
    let no_host_check = [("ssl.endpoint.identification.algorithm", "")];
    let tls = load_node_tls(&file_path(&folder, "a.pem"), &trust_store, &no_host_check).unwrap();
    assert!(run_handshake(&tls, &tls, "anybody").is_ok());
}

/// A key with a certificate for `a` that this authority has signed as `openssl x509 -req` does with these options.
fn sign_with_openssl(folder: &TempDir, key: &[&str], sign: &[&str]) -> String {
    let paths = ["key", "request", "ca.key", "ca.crt"].map(|name| file_path(folder, name));
    let [key_path, request, ca_key, ca] = &paths;
    let request_args = ["req", "-nodes", "-newkey"];
    let key_args = ["-new", "-subj", "/CN=a", "-keyout", key_path, "-out", request];
    testing::run_openssl(&[&request_args, key, &key_args].concat(), b"");
    if !Path::new(ca).exists() {
        let rsa = ["rsa:2048", "-x509", "-subj", "/CN=ca", "-keyout", ca_key, "-out", ca];
        testing::run_openssl(&[&request_args[..], &rsa].concat(), b"");
    }
    let sign_args =
        ["x509", "-req", "-in", request, "-CA", ca, "-CAkey", ca_key, "-set_serial", "1"];
    let certificate = testing::run_openssl(&[&sign_args[..], sign].concat(), b"");
    fs::read_to_string(key_path).unwrap() + &String::from_utf8(certificate).unwrap()
}

const RSA: &[&str] = &["rsa:2048"];
const EC: &[&str] = &["ec", "-pkeyopt", "ec_paramgen_curve:P-256"];

#[test]
#[ignore = "it needs openssl"]
fn legacy_certificates_work_in_all_tls_versions() {
    let folder = TempDir::new().unwrap();
    for (key, sign) in [(RSA, &[][..]), (EC, &[]), (RSA, &["-sha1"])] {
        let key_store = sign_with_openssl(&folder, key, sign);
        let key_store = write_file(&folder, "both", &key_store);
        for version in ["TLSv1.2", "TLSv1.3"] {
            let tls = load_node_tls(
                &key_store,
                &file_path(&folder, "ca.crt"),
                &[("ssl.enabled.protocols", version)],
            );
            let tls = tls.unwrap();
            assert_eq!(
                run_handshake(&tls, &tls, "a").map(|peer_chain| peer_chain.len()),
                Ok(1),
                "{key:?} {version}"
            );
        }
    }
    let key_store = sign_with_openssl(&folder, &["rsa:1024"], &[]);
    let error =
        load_node_tls(&write_file(&folder, "both", &key_store), &file_path(&folder, "ca.crt"), &[])
            .unwrap_err();
    assert!(error.to_string().contains("it must be RSA with 2048 to 8192 bits"), "{error}");
}

#[test]
#[ignore = "it needs openssl"]
fn key_is_selected_by_peer_support() {
    let folder = TempDir::new().unwrap();
    let two_keys = sign_with_openssl(&folder, RSA, &[]) + &sign_with_openssl(&folder, EC, &[]);
    let two_keys = write_file(&folder, "two", &two_keys);
    let ca = file_path(&folder, "ca.crt");
    let dual_key_node = load_node_tls(&two_keys, &ca, &[]).unwrap();
    for suite in
        ["TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256", "TLS_ECDHE_ECDSA_WITH_AES_128_GCM_SHA256"]
    {
        let keys = [("ssl.cipher.suites", suite), ("ssl.enabled.protocols", "TLSv1.2")];
        let client = load_node_tls(&two_keys, &ca, &keys).unwrap();
        let peer_chain = [
            run_handshake(&dual_key_node, &client, "a").unwrap(),
            run_handshake(&client, &dual_key_node, "a").unwrap(),
        ];
        for peer_chain in peer_chain {
            assert!(
                dual_key_node
                    .is_own_key(&CertificateInfo::read(&peer_chain[0]).unwrap().public_key),
                "{suite}"
            );
        }
    }
}

#[test]
fn own_certificate_problems_are_detected() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority");
    let trust_store = write_file(&folder, "ca.pem", &authority.pem);
    let now = UnixTime::since_unix_epoch(core::time::Duration::from_secs(2_000_000_000));
    let key_store =
        write_file(&folder, "own", &authority.issue_certificate("a", &["a"]).combined_pem());
    let valid_node = load_node_tls(&key_store, &trust_store, &[]).unwrap();
    assert_eq!(valid_node.objections(Some("a"), true, now), Vec::<String>::new());
    let reasons = valid_node.objections(Some("b"), true, now);
    assert_eq!(reasons, ["it is not valid for b, but for a"]);
    let other_trust_store = write_file(&folder, "other", &Authority::new("other").pem);
    let reasons =
        load_node_tls(&key_store, &other_trust_store, &[]).unwrap().objections(None, true, now);
    assert!(reasons.len() == 1 && reasons[0].contains("is in the trust store"), "{reasons:?}");

    let key = KeyPair::generate().unwrap();
    let mut params = certificate_params("a", &["a"]);
    params.extended_key_usages = vec![rcgen::ExtendedKeyUsagePurpose::ServerAuth];
    let pem = params.signed_by(&key, &authority.issuer).unwrap().pem();
    let key_store = write_file(&folder, "own", &(key.serialize_pem() + &pem));
    let for_servers = load_node_tls(&key_store, &trust_store, &[]).unwrap();
    assert_eq!(for_servers.objections(Some("a"), false, now), Vec::<String>::new());
    let reasons = for_servers.objections(Some("a"), true, now);
    assert_eq!(reasons, ["its extendedKeyUsage does not allow it for clients (clientAuth)"]);
}

#[test]
fn load_errors_name_the_missing_item() {
    let folder = TempDir::new().unwrap();
    let signed_certificate = Authority::new("a").issue_certificate("a", &["a"]);
    let key_store = write_file(&folder, "own", &signed_certificate.combined_pem());
    let key = write_file(&folder, "key", &signed_certificate.key);
    let mismatched_key_store = write_file(
        &folder,
        "other",
        &(Authority::new("b").issue_certificate("b", &[]).certificate + &signed_certificate.key),
    );
    let empty_file = write_file(&folder, "empty", "");
    let missing_file = file_path(&folder, "missing");
    let store = |key: &'static str, path: &str| vec![(key, path.to_owned())];
    let location_key = "ssl.keystore.location";
    for (properties, usage, expected) in [
        (
            vec![],
            TlsUse { serves: true, ..TlsUse::default() },
            "ssl.keystore.location: it must be set, since TLS",
        ),
        (
            store(location_key, &key_store),
            TlsUse { asks: true, ..TlsUse::default() },
            "ssl.truststore.location: it must be set, since client certificates",
        ),
        (
            store(location_key, &key_store),
            TlsUse { dials: true, ..TlsUse::default() },
            "ssl.truststore.location: it must be set, since the certificates",
        ),
        (
            store(location_key, &missing_file),
            TlsUse::default(),
            "ssl.keystore.location=DIR/missing: it cannot be read: No such file",
        ),
        (
            store(location_key, &empty_file),
            TlsUse::default(),
            "ssl.keystore.location=DIR/empty: the file is empty",
        ),
        (
            store(location_key, &key),
            TlsUse::default(),
            "ssl.keystore.location=DIR/key: it has no certificate",
        ),
        (
            store(location_key, &mismatched_key_store),
            TlsUse::default(),
            "ssl.keystore.location=DIR/other: its private key fits none",
        ),
        (
            store("ssl.truststore.location", &key),
            TlsUse::default(),
            "ssl.truststore.location=DIR/key: it has no trusted certificate",
        ),
    ] {
        let properties: Vec<(&str, &str)> =
            properties.iter().map(|(key, value)| (*key, value.as_str())).collect();
        let error = Tls::load(&tls_keys(&properties), usage).expect_err(expected).to_string();
        let error = error.replace(folder.path().to_str().unwrap(), "DIR");
        assert!(error.starts_with(expected), "{error}");
    }
    // Without what is not needed nobody gets in, and nothing breaks.
    let empty_tls = Tls::load(&tls_keys(&[]), TlsUse::default()).unwrap();
    assert!(run_handshake(&empty_tls, &empty_tls, "a").is_err());
    assert_eq!((empty_tls.ends_at(), empty_tls.refresh()), (None, Vec::new()));
}

/// What happened, without the directory.
fn log_lines(tls: &Tls, folder: &TempDir) -> Vec<String> {
    let directory = folder.path().to_str().unwrap();
    let events = tls.refresh().into_iter().map(|event| match event {
        StoreEvent::Loaded(text) => format!("loaded {text}"),
        StoreEvent::Kept(text) => format!("kept {text}"),
    });
    events.map(|text| text.replace(directory, "DIR")).collect()
}

#[test]
fn changed_key_store_is_reloaded() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority");
    let key_store = file_path(&folder, "own");
    let trust_store = write_file(&folder, "ca", &authority.pem);
    let write = |pem_text: &str| fs::write(&key_store, pem_text).unwrap();
    write(&authority.issue_certificate("a", &["a"]).combined_pem());
    let tls = load_node_tls(&key_store, &trust_store, &[]).unwrap();
    let peer = load_node_tls(
        &write_file(&folder, "peer", &authority.issue_certificate("b", &["b"]).combined_pem()),
        &trust_store,
        &[],
    )
    .unwrap();
    let current_certificate = || run_handshake(&peer, &tls, "b").unwrap()[0].clone();
    assert_eq!(log_lines(&tls, &folder), Vec::<String>::new());

    let certificate_before = current_certificate();
    let next_certificate = authority.issue_certificate("a", &["a", "c"]);
    write(&next_certificate.combined_pem()[..next_certificate.combined_pem().len() - 100]);
    let partial = log_lines(&tls, &folder);
    assert!(
        partial[0].starts_with(
            "kept ssl.keystore.location=DIR/own: BEGIN CERTIFICATE has no END; the old"
        ),
        "{partial:?}"
    );
    assert_eq!(
        (log_lines(&tls, &folder), current_certificate()),
        (Vec::new(), certificate_before.clone())
    );
    write(&next_certificate.combined_pem());
    let lines = log_lines(&tls, &folder);
    assert!(
        lines[0].starts_with(
            "loaded ssl.keystore.location=DIR/own: loaded the certificate of CN=a, valid until"
        ),
        "{lines:?}"
    );
    assert!(lines.len() == 1 && current_certificate() != certificate_before);
    assert!(run_handshake(&tls, &peer, "c").is_ok());

    // Others may know it by what it loses.
    for (common_name, names, expected) in [
        ("a", &["a"], "lacks the host names c of"),
        ("x", &["a"], "has the subject CN=x, the old one CN=a"),
    ] {
        write(&authority.issue_certificate(common_name, names).combined_pem());
        let lines = log_lines(&tls, &folder);
        assert!(lines[0].starts_with("kept ") && lines[0].contains(expected), "{lines:?}");
    }
    assert!(run_handshake(&tls, &peer, "c").is_ok());
}

#[test]
fn stores_reload_after_symlink_swap() {
    let folder = TempDir::new().unwrap();
    let old_authority = Authority::new("old");
    let new_authority = Authority::new("new");
    let data = |name: &str, authority: &Authority| {
        fs::create_dir(folder.path().join(name)).unwrap();
        write_file(&folder, &format!("{name}/ca"), &authority.pem);
        write_file(
            &folder,
            &format!("{name}/own"),
            &authority.issue_certificate("a", &["a"]).combined_pem(),
        );
    };
    data("1", &old_authority);
    data("2", &new_authority);
    let link = |to: &str| {
        std::os::unix::fs::symlink(to, folder.path().join("next")).unwrap();
        fs::rename(folder.path().join("next"), folder.path().join("data")).unwrap();
    };
    link("1");
    let key_store = file_path(&folder, "data/own");
    let trust_store = file_path(&folder, "data/ca");
    let tls = load_node_tls(&key_store, &trust_store, &[]).unwrap();
    let peer =
        load_node_tls(&file_path(&folder, "2/own"), &file_path(&folder, "2/ca"), &[]).unwrap();
    assert!(run_handshake(&tls, &peer, "a").is_err() && run_handshake(&peer, &tls, "a").is_err());
    link("2");
    let lines = log_lines(&tls, &folder);
    assert_eq!(
        lines[0],
        "loaded ssl.truststore.location=DIR/data/ca: loaded the trusted certificates of CN=new"
    );
    assert!(
        lines.len() == 2
            && run_handshake(&tls, &peer, "a").is_ok()
            && run_handshake(&peer, &tls, "a").is_ok()
    );
    fs::remove_file(folder.path().join("data")).unwrap();
    let lines = log_lines(&tls, &folder);
    assert!(lines.len() == 2 && lines.iter().all(|line| line.starts_with("kept ")), "{lines:?}");
    link("2");
    assert_eq!(log_lines(&tls, &folder), Vec::<String>::new());
}

#[test]
fn folder_with_key_and_certificate_is_a_key_store() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("ca");
    let location = folder.path().to_str().unwrap();
    let trust_store = write_file(&folder, "ca.crt", &authority.pem);
    let first = authority.issue_certificate("a", &["a"]);
    write_file(&folder, "tls.key", first.key.trim_end());
    let error = load_node_tls(location, &trust_store, &[]).err().unwrap().to_string();
    assert!(error.contains("tls.crt in this folder: it cannot be read"), "{error}");
    write_file(&folder, "tls.crt", &first.certificate);
    let tls = load_node_tls(location, &trust_store, &[]).unwrap();
    let peer_store = write_file(&folder, "peer.pem", &first.combined_pem());
    let peer = load_node_tls(&peer_store, &trust_store, &[]).unwrap();
    assert!(run_handshake(&tls, &peer, "a").is_ok() && run_handshake(&peer, &tls, "a").is_ok());
    assert!(load_node_tls(location, location, &[]).is_err(), "a folder is not a trust store");

    // The two files are not replaced at the same moment.
    let second = authority.issue_certificate("a", &["a", "b"]);
    write_file(&folder, "tls.key", &second.key);
    let lines = log_lines(&tls, &folder);
    assert!(lines.len() == 1 && lines[0].starts_with("kept "), "{lines:?}");
    assert!(run_handshake(&tls, &peer, "a").is_ok() && run_handshake(&tls, &peer, "b").is_err());
    write_file(&folder, "tls.crt", &second.certificate);
    let lines = log_lines(&tls, &folder);
    assert!(lines.len() == 1 && lines[0].starts_with("loaded "), "{lines:?}");
    assert!(run_handshake(&tls, &peer, "b").is_ok());

    // A renewal can keep the key.
    let key = KeyPair::from_pem(&second.key).unwrap();
    let third = certificate_params("a", &["a", "b", "c"]).signed_by(&key, &authority.issuer);
    write_file(&folder, "tls.crt.new", &third.unwrap().pem());
    fs::rename(folder.path().join("tls.crt.new"), folder.path().join("tls.crt")).unwrap();
    assert_eq!(log_lines(&tls, &folder).len(), 1);
    assert!(run_handshake(&tls, &peer, "c").is_ok());
}

#[test]
fn keys_can_be_replaced_at_runtime() {
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority");
    let trust_store = write_file(&folder, "ca", &authority.pem);
    let first_key_store =
        write_file(&folder, "1", &authority.issue_certificate("a", &["a"]).combined_pem());
    let second_key_store =
        write_file(&folder, "2", &authority.issue_certificate("a", &["a"]).combined_pem());
    let other_key_store =
        write_file(&folder, "3", &authority.issue_certificate("b", &["a"]).combined_pem());
    let tls = load_node_tls(&first_key_store, &trust_store, &[]).unwrap();
    let keys_with_store = |key_store: &str| {
        tls_keys(&[("ssl.keystore.location", key_store), ("ssl.truststore.location", &trust_store)])
    };
    let current_certificate = || run_handshake(&tls, &tls, "a").unwrap();
    let certificate_before = current_certificate();
    assert!(
        tls.replace(&keys_with_store(&other_key_store))
            .unwrap_err()
            .contains("set ssl.allow.dn.changes=true")
    );
    assert!(
        tls.replace(&tls_keys(&[]))
            .unwrap_err()
            .starts_with("ssl.keystore.location: it must be set")
    );
    assert_eq!(current_certificate(), certificate_before);
    assert_eq!(tls.replace(&keys_with_store(&second_key_store)).unwrap().len(), 1);
    fs::write(&second_key_store, fs::read(&first_key_store).unwrap()).unwrap();
    assert_eq!(log_lines(&tls, &folder).len(), 1);
}

#[test]
fn cipher_suite_names_match_provider() {
    let provider_suites = rustls::crypto::aws_lc_rs::default_provider().cipher_suites;
    let mut names: Vec<String> = provider_suites.iter().map(iana_suite_name).collect();
    let mut known_names: Vec<&str> =
        yakt_core::settings::tls::SUITES.iter().map(|(name, _)| *name).collect();
    names.sort();
    known_names.sort_unstable();
    assert_eq!(names, known_names);
}

mod java_results;
mod stores;
