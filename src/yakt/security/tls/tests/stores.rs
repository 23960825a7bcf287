//! One key and certificate in every form that people have them in.

use super::*;
use crate::security::tls::testing::{run_openssl, run_program};

/// Keys and certificates of an authority, and of one node by it, all as openssl writes them.
struct StoreFixture {
    folder: TempDir,
    trust_store: String,
    /// The node's certificate and the authority's.
    chain: String,
    key: Vec<u8>,
}

impl StoreFixture {
    /// With a key of this kind, in the words of `openssl genpkey`.
    fn new(kind: &[&str]) -> Self {
        let folder = TempDir::new().unwrap();
        let authority = Authority::new("authority");
        let key = run_openssl(&[&["genpkey"], kind].concat(), b"");
        let pair = KeyPair::from_pem(std::str::from_utf8(&key).unwrap()).unwrap();
        let certificate =
            certificate_params("kafka1", &["one"]).signed_by(&pair, &authority.issuer).unwrap();
        let trust_store = write_file(&folder, "ca.pem", &authority.pem);
        Self { trust_store, chain: certificate.pem() + &authority.pem, key, folder }
    }

    fn write_file(&self, name: &str, text: &str) -> String {
        write_file(&self.folder, name, text)
    }

    /// The key as openssl writes it with these arguments.
    fn convert_key(&self, arguments: &[&str]) -> String {
        String::from_utf8(run_openssl(arguments, &self.key)).unwrap()
    }

    /// A store that openssl makes of key and chain.
    fn pkcs12_store(&self, name: &str, extra_args: &[&str]) -> String {
        let store = file_path(&self.folder, name);
        let combined_pem = self.combined_pem();
        let arguments = [
            "pkcs12",
            "-export",
            "-in",
            &combined_pem,
            "-out",
            &store,
            "-name",
            "n",
            "-passout",
            "pass:secret",
        ];
        run_openssl(&[&arguments, extra_args].concat(), b"");
        store
    }

    /// A key store as keytool writes it.
    fn keytool_store(&self, name: &str, kind: &str, extra_args: &[&str]) -> String {
        let from = self.pkcs12_store(&format!("{name}.from"), &[]);
        let store = file_path(&self.folder, name);
        let arguments =
            ["-importkeystore", "-noprompt", "-srckeystore", &from, "-srcstorepass", "secret"];
        let to = ["-destkeystore", &store, "-deststoretype", kind, "-deststorepass", "secret"];
        run_program("keytool", &[&arguments[..], &to, extra_args].concat(), b"");
        store
    }

    fn combined_pem(&self) -> String {
        self.write_file(
            "both.pem",
            &format!("{}{}", String::from_utf8_lossy(&self.key), self.chain),
        )
    }

    /// A client with this key store uses the created certificate.
    #[track_caller]
    fn assert_key_store_works(&self, properties: &[(&str, &str)]) {
        let server = load_node_tls(&self.combined_pem(), &self.trust_store, &[]).unwrap();
        let trust = [("ssl.truststore.location", self.trust_store.as_str())];
        let client = Tls::load(&tls_keys(&[properties, &trust].concat()), ALL)
            .unwrap_or_else(|error| panic!("{properties:?}: {error}"));
        let peer_chain = run_handshake(&server, &client, "one").unwrap();
        let expected = CertificateInfo::read(&pem::blocks(&self.chain).unwrap()[0].der).unwrap();
        assert_eq!(CertificateInfo::read(&peer_chain[0]).unwrap(), expected, "{properties:?}");
        assert_eq!(peer_chain.len(), 2, "{properties:?}");
    }

    #[track_caller]
    fn assert_rejected(&self, properties: &[(&str, &str)], expected: &str) {
        let trust = [("ssl.truststore.location", self.trust_store.as_str())];
        let error = Tls::load(&tls_keys(&[properties, &trust].concat()), ALL)
            .expect_err(expected)
            .to_string();
        let error = error.replace(self.folder.path().to_str().unwrap(), "DIR");
        assert!(error.starts_with(expected), "{error}");
    }
}

const LOCATION: &str = "ssl.keystore.location";
const PASSWORD: (&str, &str) = ("ssl.keystore.password", "secret");
const KEY_PASSWORD: (&str, &str) = ("ssl.key.password", "hush");

#[test]
#[ignore = "it needs openssl"]
fn all_pem_key_formats_are_loaded() {
    for (kind, key_command) in [
        (&["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"][..], "ec"),
        (&["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"], "rsa"),
    ] {
        let fixture = StoreFixture::new(kind);
        fixture.assert_key_store_works(&[(LOCATION, &fixture.combined_pem())]);
        // PKCS#1 and SEC1, the certificate before the key.
        let old: &[&str] =
            if key_command == "rsa" { &[key_command, "-traditional"] } else { &[key_command] };
        let old = fixture.convert_key(old);
        assert!(!old.contains("BEGIN PRIVATE"), "{old}");
        fixture.assert_key_store_works(&[(
            LOCATION,
            &fixture.write_file("old.pem", &(fixture.chain.clone() + &old)),
        )]);
        for (name, extra_args) in [("pbes2", &[][..]), ("pbes1", &["-v1", "PBE-SHA1-3DES"])] {
            let text = fixture
                .convert_key(&[&["pkcs8", "-topk8", "-passout", "pass:hush"], extra_args].concat())
                + &fixture.chain;
            let file = fixture.write_file(name, &text);
            fixture.assert_key_store_works(&[(LOCATION, &file), KEY_PASSWORD]);
            let wrong_password = ("ssl.key.password", "x");
            let expected = format!(
                "ssl.keystore.location=DIR/{name}: ssl.key.password is wrong for its private key"
            );
            fixture.assert_rejected(&[(LOCATION, &file), wrong_password], &expected);
            let expected = format!(
                "ssl.keystore.location=DIR/{name}: its private key is encrypted, and ssl.key.password is"
            );
            fixture.assert_rejected(&[(LOCATION, &file)], &expected);
        }
    }
    let fixture = StoreFixture::new(&["-algorithm", "ED25519"]);
    fixture.assert_key_store_works(&[(LOCATION, &fixture.combined_pem())]);
}

#[test]
#[ignore = "it needs openssl"]
fn inline_pem_in_configuration_is_loaded() {
    let fixture = StoreFixture::new(&["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-384"]);
    let key = String::from_utf8(fixture.key.clone()).unwrap();
    for line_end in ["\n", " ", "\\n", "\\n\n", ""] {
        let (key, chain) = (key.replace('\n', line_end), fixture.chain.replace('\n', line_end));
        fixture.assert_key_store_works(&[
            ("ssl.keystore.key", &key),
            ("ssl.keystore.certificate.chain", &chain),
        ]);
    }
    fixture.assert_rejected(
        &[("ssl.keystore.key", "hush"), ("ssl.keystore.certificate.chain", &fixture.chain)],
        "ssl.keystore.key: it has no private key",
    );
}

#[test]
#[ignore = "it needs openssl and keytool"]
fn openssl_and_keytool_key_stores_are_loaded() {
    let fixture = StoreFixture::new(&["-algorithm", "RSA", "-pkeyopt", "rsa_keygen_bits:2048"]);
    let mut stores = vec![
        fixture.pkcs12_store("openssl.p12", &[]),
        fixture.pkcs12_store("legacy.p12", &["-legacy"]),
        fixture.keytool_store("keytool.p12", "PKCS12", &[]),
        fixture.keytool_store("keytool.jks", "JKS", &[]),
    ];
    // The type that is said says nothing.
    for (store, kind) in stores.iter().zip(["JKS", "PEM", "JKS", "PKCS12"]) {
        fixture.assert_key_store_works(&[(LOCATION, store), PASSWORD, ("ssl.keystore.type", kind)]);
        let name = Path::new(store).file_name().unwrap().to_str().unwrap();
        let expected =
            |message_suffix: &str| format!("ssl.keystore.location=DIR/{name}: {message_suffix}");
        let wrong_password = ("ssl.keystore.password", "secret1");
        fixture.assert_rejected(
            &[(LOCATION, store), wrong_password],
            &expected("ssl.keystore.password is wrong"),
        );
        let original = fs::read(store).unwrap();
        for cut_length in [1, original.len() / 2, original.len() - 1] {
            let truncated_file = file_path(&fixture.folder, "half");
            fs::write(&truncated_file, &original[..cut_length]).unwrap();
            fixture.assert_rejected(
                &[(LOCATION, &truncated_file), PASSWORD],
                "ssl.keystore.location=DIR/half: ",
            );
        }
    }
    let extra_args = ["-srcalias", "n", "-destkeypass", "hushhush"];
    stores.push(fixture.keytool_store("two.jks", "JKS", &extra_args));
    fixture.assert_key_store_works(&[
        (LOCATION, &stores[4]),
        PASSWORD,
        ("ssl.key.password", "hushhush"),
    ]);
    let expected =
        "ssl.keystore.location=DIR/two.jks: ssl.keystore.password is wrong for its private key";
    fixture.assert_rejected(&[(LOCATION, &stores[4]), PASSWORD], expected);
    // Another key before it.
    let generate_args =
        ["-genkeypair", "-alias", "a", "-dname", "CN=a", "-keyalg", "EC", "-keystore", &stores[3]];
    run_program(
        "keytool",
        &[&generate_args[..], &["-storepass", "secret", "-keypass", "secret"]].concat(),
        b"",
    );
    let tls = Tls::load(&tls_keys(&[(LOCATION, &stores[3]), PASSWORD]), TlsUse::default()).unwrap();
    let lines = log_lines(&tls, &fixture.folder);
    assert!(
        lines.len() == 1
            && lines[0].contains(
                "; it has 2 private keys, and each peer gets the first one that it supports: "
            ),
        "{lines:?}"
    );
    assert_eq!(log_lines(&tls, &fixture.folder), Vec::<String>::new());
    let jceks = fixture.keytool_store("a.jceks", "JCEKS", &[]);
    fixture.assert_rejected(
        &[(LOCATION, &jceks), PASSWORD],
        "ssl.keystore.location=DIR/a.jceks: its type JCEKS is not",
    );
}

#[test]
#[ignore = "it needs openssl and keytool"]
fn openssl_and_keytool_trust_stores_are_loaded() {
    let fixture = StoreFixture::new(&["-algorithm", "EC", "-pkeyopt", "ec_paramgen_curve:P-256"]);
    let server = load_node_tls(&fixture.combined_pem(), &fixture.trust_store, &[]).unwrap();
    let check = |store: &str, password: Option<&str>| {
        let mut properties = vec![("ssl.truststore.location", store)];
        properties.extend(password.map(|password| ("ssl.truststore.password", password)));
        let client = Tls::load(&tls_keys(&properties), TlsUse { dials: true, ..TlsUse::default() });
        let client = client.unwrap_or_else(|error| panic!("{store}: {error}"));
        // Without a certificate of its own it does not get in, but it believes the server.
        let error = run_handshake(&server, &client, "one").unwrap_err();
        assert!(
            error.starts_with("server: ") && error.contains("no certificates"),
            "{store}: {error}"
        );
    };
    check(&fixture.trust_store, None);
    for kind in ["JKS", "PKCS12"] {
        let store = file_path(&fixture.folder, kind);
        let arguments = [
            "-importcert",
            "-noprompt",
            "-alias",
            "ca",
            "-file",
            &fixture.trust_store,
            "-keystore",
            &store,
        ];
        run_program(
            "keytool",
            &[&arguments[..], &["-storetype", kind, "-storepass", "secret"]].concat(),
            b"",
        );
        check(&store, Some("secret"));
    }
    check(&file_path(&fixture.folder, "JKS"), None);
    let store = file_path(&fixture.folder, "openssl");
    let arguments = [
        "pkcs12",
        "-export",
        "-nokeys",
        "-in",
        &fixture.trust_store,
        "-out",
        &store,
        "-passout",
        "pass:",
    ];
    run_openssl(&arguments, b"");
    check(&store, None);
    let der = file_path(&fixture.folder, "der");
    run_openssl(&["x509", "-in", &fixture.trust_store, "-outform", "der", "-out", &der], b"");
    check(&der, None);
}
