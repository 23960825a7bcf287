package kafkatests;

import com.fasterxml.jackson.databind.JsonNode;
import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.*;
import java.net.*;
import java.nio.ByteBuffer;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.*;
import java.util.concurrent.atomic.AtomicInteger;
import java.util.stream.Collectors;
import kafka.server.ControllerServer;
import org.apache.kafka.common.Endpoint;
import org.apache.kafka.common.config.types.Password;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.metadata.authorizer.StandardAuthorizer;

/** A YAKt process that runs in the place of one ControllerServer, on its configuration, its port and its formatted directory. */
public final class YaktController {
    private static final Map<Object, YaktController> RUNNING = new ConcurrentHashMap<>();
    private static final Set<String> STARTED = ConcurrentHashMap.newKeySet();
    /** Below the ports that the system chooses, so that no other socket of the network namespace has one. */
    private static final int FIRST_HTTP_PORT = 20_000, HTTP_PORTS = 10_000;
    private static final AtomicInteger STARTS = new AtomicInteger();
    private static final ObjectMapper JSON = new ObjectMapper();

    final ControllerServer server;
    final Map<String, Integer> ports = new LinkedHashMap<>();
    private int httpPort;
    private Process process;
    private Path log, token;

    private YaktController(ControllerServer server) {
        this.server = server;
    }

    /** True: Kafka's own method is skipped. */
    public static boolean handle(Object server, String method) throws Exception {
        if (method.equals("startup")) Main.controllers.incrementAndGet();
        if (Main.APACHE) return false;
        YaktController node = RUNNING.get(server);
        if (method.equals("startup") && node == null) {
            node = new YaktController((ControllerServer) server);
            RUNNING.put(server, node);
            node.start();
        } else if (method.equals("shutdown") && node != null) {
            node.stop();
        } else if (method.equals("awaitShutdown") && node != null) {
            node.process.waitFor();
        } else if (!List.of("startup", "shutdown", "awaitShutdown").contains(method)) {
            throw ControllerObjects.missing("ControllerServer." + method);
        }
        return true;
    }

    /** Ends what a failed test has left. */
    static void killAll() {
        RUNNING.values().stream().filter(it -> it.process != null).forEach(it -> it.process.destroyForcibly());
        RUNNING.clear();
    }

    int id() {
        return server.config().nodeId();
    }

    private void start() throws Exception {
        Properties config = new Properties();
        server.config().originals().forEach((key, value) -> config.put(key, text(value)));
        takePorts(config);
        withoutPlugins(config);
        alignDirectoryId();
        Path file = Main.folder().resolve("yakt-" + id() + ".properties");
        try (OutputStream out = Files.newOutputStream(file)) {
            config.store(out, null);
        }
        log = Main.folder().resolve("yakt-" + id() + ".log");
        ProcessBuilder command = new ProcessBuilder(System.getProperty("yakt"), "run", file.toString())
            .redirectErrorStream(true).redirectOutput(ProcessBuilder.Redirect.appendTo(log.toFile()));
        command.environment().keySet().removeIf(name -> name.startsWith("KAFKA_") || name.startsWith("YAKT"));
        String jaas = System.getProperty("java.security.auth.login.config");
        if (jaas != null) command.environment().put("KAFKA_OPTS", "-Djava.security.auth.login.config=" + jaas);
        token = Path.of(server.config().metadataLogDir(), "http-token");
        Files.deleteIfExists(token);
        process = spawn(command);
        for (long end = System.nanoTime() + 30_000_000_000L; !Files.exists(token) || !listens(port()); Thread.sleep(10)) {
            if (!process.isAlive() || System.nanoTime() > end) {
                RUNNING.remove(server);
                process.destroyForcibly();
                List<String> lines = Files.readAllLines(log);
                throw new IllegalStateException("YAKt did not start: " + lines.subList(Math.max(0, lines.size() - 2), lines.size()));
            }
        }
        // Tests of log levels use this logger as their example. It exists once Apache's controller has logged a line.
        org.slf4j.LoggerFactory.getLogger(ControllerServer.class);
        ControllerObjects.install(this, !config.getProperty("authorizer.class.name", "").isEmpty());
        server.socketServerFirstBoundPortFuture().complete(port());
    }

    /**
     * Starts one process at a time. Until a new process has executed its program, it holds copies of all sockets of this JVM.
     * Another controller that started meanwhile would find its port in use.
     */
    private static synchronized Process spawn(ProcessBuilder command) throws IOException {
        return command.start();
    }

    /** The harness has bound the ports already, or asks for port 0: get each socket, close it, and give YAKt its number. */
    private void takePorts(Properties config) throws IOException {
        List<String> listeners = new ArrayList<>();
        for (Endpoint it : scala.jdk.javaapi.CollectionConverters.asJava(server.config().controllerListeners())) {
            InetSocketAddress address = new InetSocketAddress("localhost", it.port());
            try (var socket = server.sharedServer().socketFactory().openServerSocket(it.listener(), address, -1, -1)) {
                ports.put(it.listener(), socket.socket().getLocalPort());
            }
            listeners.add(it.listener() + "://localhost:" + ports.get(it.listener()));
        }
        config.put("listeners", String.join(",", listeners));
        config.computeIfPresent("controller.quorum.voters", (key, voters) -> voters.equals(id() + "@localhost:0") ? id() + "@localhost:" + port() : voters);
        httpPort = FIRST_HTTP_PORT + STARTS.getAndIncrement() % HTTP_PORTS;
        config.put("yakt.http.listeners", "http://127.0.0.1:" + httpPort);
        // These tests count the connections of a broker, and crash detection opens one at any time.
        if (StackWalker.getInstance().walk(frames -> frames.anyMatch(it -> it.getClassName().endsWith(".DynamicConnectionQuotaTest"))))
            config.put("yakt.crash.detection.enable", "false");
    }

    /** The test kit gives Apache's controller its directory id in memory, while the formatter has written another one to the disk. First start only. */
    private void alignDirectoryId() throws IOException {
        var expected = server.sharedServer().metaPropsEnsemble();
        String directory = expected.metadataLogDir().orElseThrow();
        Path file = Path.of(directory, "meta.properties");
        var id = expected.logDirProps().get(directory).directoryId();
        if (!STARTED.add(directory) || id.isEmpty() || !Files.exists(file)) return;
        Files.writeString(file, Files.readString(file).replaceAll("(?m)^directory\\.id=.*", "directory.id=" + id.get()));
    }

    /** Test classes that only rename the broker's principal, or wrap the standard authorizer. Others stay, and YAKt refuses them. */
    private void withoutPlugins(Properties config) throws ClassNotFoundException {
        Object builder = config.get("principal.builder.class");
        if (builder != null && !builder.toString().endsWith(".DefaultKafkaPrincipalBuilder")) {
            config.remove("principal.builder.class");
            config.merge("super.users", "User:ANONYMOUS", (users, anonymous) -> users + ";" + anonymous);
            Main.note("principal builder left out");
        }
        String authorizer = config.getProperty("authorizer.class.name", ""), standard = StandardAuthorizer.class.getName();
        if (!authorizer.isEmpty() && !authorizer.equals(standard) && StandardAuthorizer.class.isAssignableFrom(Class.forName(authorizer))) {
            config.put("authorizer.class.name", standard);
            Main.note("subclass of the authorizer left out");
        }
    }

    private void stop() throws Exception {
        try {
            if (process == null) return;
            if (!process.isAlive()) Main.note("YAKt ended by itself with status " + process.exitValue());
            long begin = System.nanoTime();
            process.destroy();
            if (!process.waitFor(30, TimeUnit.SECONDS)) {
                Main.note("YAKt did not stop");
                process.destroyForcibly().waitFor();
            } else if (System.nanoTime() - begin > 2_000_000_000L) {
                Main.note("stop took " + (System.nanoTime() - begin) / 1_000_000_000 + " s");
            }
            Files.readAllLines(log).stream().filter(line -> line.contains("ERROR") || line.contains("panicked")).findFirst()
                .ifPresent(line -> Main.note((line.contains("panicked") ? "YAKt panicked: " : "logged: ") + line));
        } finally {
            RUNNING.remove(server);
            if (RUNNING.isEmpty()) ControllerObjects.meters().remove(ControllerObjects.UNCLEAN_ELECTIONS);
        }
    }

    boolean alive() {
        return process.isAlive();
    }

    int port() {
        return ports.values().iterator().next();
    }

    /** A read with the operator's token, whatever the Kafka listener demands. */
    JsonNode get(String path) throws IOException {
        return JSON.readTree(page(path));
    }

    String page(String path) throws IOException {
        HttpURLConnection http = (HttpURLConnection) URI.create("http://127.0.0.1:" + httpPort + path).toURL().openConnection(java.net.Proxy.NO_PROXY);
        http.setReadTimeout(30_000);
        http.setRequestProperty("Authorization", "Bearer " + Files.readString(token).strip());
        try (InputStream in = http.getInputStream()) {
            return new String(in.readAllBytes(), "UTF-8");
        }
    }

    /** All pages of a list. */
    List<JsonNode> list(String name) throws IOException {
        List<JsonNode> all = new ArrayList<>();
        for (String from = ""; ; ) {
            JsonNode page = get("/v1/" + name + "?limit=1000" + from);
            page.get(name).forEach(all::add);
            if (!page.hasNonNull("next")) return all;
            from = "&from=" + URLEncoder.encode(page.get("next").asText(), "UTF-8");
        }
    }

    /** One request on a PLAINTEXT controller listener. A client of Kafka's would leave threads, which the harnesses count as leaks. */
    AbstractResponse send(AbstractRequest request) throws IOException {
        RequestHeader header = new RequestHeader(request.apiKey(), request.version(), "kafkatests", 1);
        ByteBuffer bytes = request.serializeWithHeader(header);
        try (Socket socket = new Socket("localhost", port())) {
            socket.setSoTimeout(30_000);
            socket.getOutputStream().write(ByteBuffer.allocate(4 + bytes.remaining()).putInt(bytes.remaining()).put(bytes).array());
            DataInputStream in = new DataInputStream(socket.getInputStream());
            return AbstractResponse.parseResponse(ByteBuffer.wrap(in.readNBytes(in.readInt())), header);
        }
    }

    private static boolean listens(int port) {
        try (Socket socket = new Socket("localhost", port)) {
            return true;
        } catch (IOException e) {
            return false;
        }
    }

    private static String text(Object value) {
        if (value instanceof Password password) return password.value();
        if (value instanceof Class<?> type) return type.getName();
        if (value instanceof Collection<?> list) return list.stream().map(YaktController::text).collect(Collectors.joining(","));
        return value == null ? "" : value.toString();
    }
}
