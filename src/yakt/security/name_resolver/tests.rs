//! Tests of the resolver, with a name server whose answers the test gives.

use std::sync::mpsc;

use futures::FutureExt;
use tokio::net::{TcpListener, TcpSocket};

use super::*;
use crate::security::tcp_connect::connect_to_host;

const HOST: &str = "c1.test";
const WAIT_TIMEOUT: Duration = Duration::from_secs(60);
const FAILURE: &str = "failed to lookup address information: Temporary failure in name resolution";
const MISSING: &str = "failed to lookup address information: Name or service not known";

/// A resolver whose look-ups hang until they get an answer.
struct TestResolver {
    resolver: NameResolver,
    answers: mpsc::Sender<io::Result<Vec<SocketAddr>>>,
    lookup_count: Arc<AtomicUsize>,
    now: Instant,
}

impl TestResolver {
    fn new() -> Self {
        let (answers, receiver) = mpsc::channel();
        let receiver = Mutex::new(receiver);
        let lookup_count = Arc::new(AtomicUsize::new(0));
        let count = Arc::clone(&lookup_count);
        let resolver = NameResolver::with_lookup(NodeFindings::default(), move |_| {
            count.fetch_add(1, Ordering::SeqCst);
            lock(&receiver).recv().unwrap_or_else(|_| Ok(Vec::new()))
        });
        Self { resolver, answers, lookup_count, now: Instant::now() }
    }

    /// Lets this time pass, and watches the host.
    fn watch_after(&mut self, time: Duration) {
        self.now = self.now.max(Instant::now()) + time;
        self.resolver.watch_names_at(&BTreeSet::from([HOST.to_owned()]), self.now);
    }

    /// Ends the running look-up with an address or an error.
    async fn answer(&self, answer: Result<&str, &str>) {
        let mut state = lock(&self.resolver.0.hosts)[HOST].subscribe();
        assert!(state.borrow().is_resolving);
        let answer = answer.map(|address| vec![SocketAddr::new(address.parse().unwrap(), 0)]);
        self.answers.send(answer.map_err(io::Error::other)).unwrap();
        state.wait_for(|state| !state.is_resolving).await.unwrap();
    }

    async fn refresh(&mut self, answer: Result<&str, &str>) {
        self.watch_after(REFRESH_INTERVAL);
        self.answer(answer).await;
    }

    /// The address that a connection gets without a wait.
    fn address(&self) -> String {
        let addresses = self.resolver.resolve(HOST, 9093, WAIT_TIMEOUT).now_or_never();
        addresses.expect("it does not wait").unwrap()[0].to_string()
    }

    fn observations(&mut self) -> Vec<String> {
        self.watch_after(Duration::ZERO);
        self.resolver.0.findings.all().into_iter().map(|finding| finding.observation).collect()
    }
}

#[tokio::test]
async fn last_address_is_used_while_lookups_fail_or_hang() {
    let mut test = TestResolver::new();
    test.refresh(Ok("192.0.2.1")).await;
    for error in [FAILURE, MISSING] {
        test.refresh(Err(error)).await;
        assert_eq!(test.address(), "192.0.2.1:9093");
    }
    for _ in 0..100 {
        test.watch_after(REFRESH_INTERVAL);
        assert_eq!(test.address(), "192.0.2.1:9093");
    }
    test.answer(Ok("192.0.2.2")).await;
    assert_eq!(test.lookup_count.load(Ordering::SeqCst), 4);
    assert_eq!(test.address(), "192.0.2.2:9093");
}

#[tokio::test]
async fn late_answer_serves_next_connection() {
    let mut test = TestResolver::new();
    test.watch_after(Duration::ZERO);
    let error = test.resolver.resolve(HOST, 1, Duration::from_millis(1)).await.unwrap_err();
    assert_eq!(error.to_string(), "the look-up of its name takes more than 1ms");
    test.answer(Ok("192.0.2.1")).await;
    assert_eq!(test.address(), "192.0.2.1:9093");
}

#[tokio::test]
async fn other_names_share_one_lookup_and_are_not_kept() {
    let test = TestResolver::new();
    let resolve = || test.resolver.resolve(HOST, 1, WAIT_TIMEOUT);
    let (first, second, ()) =
        tokio::join!(biased; resolve(), resolve(), test.answer(Ok("192.0.2.1")));
    assert_eq!([first.unwrap(), second.unwrap()], [["192.0.2.1:1".parse().unwrap()]; 2]);
    assert_eq!(test.lookup_count.load(Ordering::SeqCst), 1);
    let (third, ()) = tokio::join!(biased; resolve(), test.answer(Err(FAILURE)));
    assert_eq!(third.unwrap_err().to_string(), FAILURE);
    assert!(lock(&test.resolver.0.hosts).is_empty());
}

#[tokio::test]
async fn literal_addresses_need_no_lookup() {
    let test = TestResolver::new();
    test.resolver.watch_names(&BTreeSet::from(["::1".to_owned()]));
    assert!(lock(&test.resolver.0.hosts).is_empty());
    let addresses = test.resolver.resolve("::1", 1, WAIT_TIMEOUT).now_or_never().unwrap();
    assert_eq!(addresses.unwrap(), ["[::1]:1".parse().unwrap()]);
}

#[tokio::test]
async fn lasting_failure_is_reported_until_name_is_no_longer_watched() {
    let mut test = TestResolver::new();
    test.refresh(Err(FAILURE)).await;
    assert_eq!(test.observations(), [""; 0]);
    test.refresh(Err(FAILURE)).await;
    test.refresh(Err(FAILURE)).await;
    assert_eq!(test.observations(), [format!("look-ups of c1.test fail: {FAILURE}")]);
    test.resolver.watch_names(&BTreeSet::new());
    assert_eq!(test.resolver.0.findings.all(), []);
}

/// The observation after one look-up for each of these results and durations.
fn observation_after(state: &mut HostState, lookups: &[(Result<(), &str>, u64)]) -> Option<String> {
    for (result, duration_ms) in lookups {
        let started_at = state.lookup_started_at.map(|last| last + REFRESH_INTERVAL);
        state.lookup_started_at = started_at.or_else(|| Some(Instant::now()));
        let result = result.map(|()| vec!["192.0.2.1:0".parse().unwrap()]);
        state.finish_lookup(result.map_err(io::Error::other), Duration::from_millis(*duration_ms));
    }
    state.observation(HOST, state.lookup_started_at.unwrap())
}

#[test]
fn slow_and_hung_lookups_are_reported() {
    let mut state = HostState::default();
    let (slow, fast) = ((Ok(()), 300), (Ok(()), 1));
    assert_eq!(observation_after(&mut state, &[slow, slow, fast, slow, slow]), None);
    assert_eq!(
        observation_after(&mut state, &[slow]).unwrap(),
        "a look-up of c1.test takes 300 ms"
    );
    assert_eq!(observation_after(&mut state, &[fast]), None);
    state.is_resolving = true;
    let observation = state.observation(HOST, state.lookup_started_at.unwrap() + REPORT_DELAY);
    assert_eq!(observation.unwrap(), "a look-up of c1.test has not returned for 5 s");
}

#[test]
fn missing_name_is_reported_only_while_its_host_runs() {
    let mut state = HostState::default();
    assert_eq!(observation_after(&mut state, &[(Ok(()), 1)]), None);
    let connection = |state: &HostState| {
        Some(("192.0.2.1:9093".parse().unwrap(), state.lookup_started_at.unwrap()))
    };
    state.last_connection = connection(&state);
    assert_eq!(observation_after(&mut state, &[(Err(MISSING), 1); 30]), None);
    state.last_connection = connection(&state);
    assert_eq!(
        observation_after(&mut state, &[(Err(MISSING), 1)]).unwrap(),
        "the name c1.test does not exist, but 192.0.2.1:9093 still accepts connections"
    );
    assert_eq!(observation_after(&mut state, &[(Err(MISSING), 1); 30]), None);
}

#[tokio::test]
#[cfg_attr(not(target_os = "linux"), ignore = "it needs several loopback addresses")]
async fn crash_is_seen_without_dns_and_moved_host_is_found_without_periodic_refresh() {
    let old_socket = TcpSocket::new_v4().unwrap();
    old_socket.bind("127.0.55.1:0".parse().unwrap()).unwrap();
    let port = old_socket.local_addr().unwrap().port();
    let _listener = TcpListener::bind(("127.0.55.2", port)).await.unwrap();
    let mut test = TestResolver::new();
    test.refresh(Ok("127.0.55.1")).await;
    test.refresh(Err(FAILURE)).await;
    let connect = || connect_to_host(&test.resolver, (HOST, port), None, WAIT_TIMEOUT);
    let error = connect().await.unwrap_err();
    assert_eq!(error.to_string(), format!("{FAILURE}; at its last address"));
    let cause = error.root_cause().downcast_ref::<io::Error>().unwrap();
    assert_eq!(cause.kind(), io::ErrorKind::ConnectionRefused);

    // The next connection begins a look-up, and does not wait for it.
    update_silently(&lock(&test.resolver.0.hosts)[HOST], |state| state.lookup_started_at = None);
    connect().await.unwrap_err();
    test.answer(Ok("127.0.55.2")).await;
    assert_eq!(connect().await.unwrap().peer_addr().unwrap().ip().to_string(), "127.0.55.2");
}

#[tokio::test]
async fn password_is_not_sent_to_the_last_address_of_a_missing_name() {
    use tokio::io::AsyncReadExt;

    use crate::security::{ConnectionSecurity, dial};
    use yakt_core::base::ids::Endpoint;
    use yakt_core::settings::{listener_security, parse_properties};

    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let port = listener.local_addr().unwrap().port();
    let endpoint = Endpoint { name: "CLIENT".to_owned(), host: HOST.to_owned(), port };
    let mut test = TestResolver::new();
    let plain = ("PLAIN", "plain.PlainLoginModule");
    for (answer, (mechanism, module), expects_login) in [
        (Ok("127.0.0.1"), plain, true),
        (Err(FAILURE), plain, true),
        (Err(MISSING), plain, false),
        (Err(FAILURE), plain, false),
        (Err(MISSING), ("SCRAM-SHA-256", "scram.ScramLoginModule"), true),
        (Ok("127.0.0.1"), plain, true),
    ] {
        test.refresh(answer).await;
        let text = format!(
            "security.protocol=SASL_PLAINTEXT\nsasl.mechanism={mechanism}\n\
             sasl.jaas.config=org.apache.kafka.common.security.{module} required username=\"a\" password=\"b\";"
        );
        let properties = parse_properties(text.as_bytes()).unwrap();
        let (name, keys) = listener_security::of_client(&properties).unwrap();
        let security = ConnectionSecurity::to_dial(name, &keys).unwrap().at("");
        let client = dial::connect_and_authenticate(
            &security,
            &test.resolver,
            None,
            &endpoint,
            None,
            WAIT_TIMEOUT,
        );
        let server = async { listener.accept().await.unwrap().0.read_u8().await.is_ok() };
        let (result, has_login_begun) = tokio::join!(client, server);
        assert_eq!(has_login_begun, expects_login, "{answer:?} {mechanism}");
        let error = format!("{:#}", result.err().unwrap());
        assert_eq!(error.contains("its name no longer exists"), !expects_login, "{error}");
    }
}
