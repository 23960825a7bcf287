package kafkatests;

import java.io.*;
import java.nio.file.*;
import java.util.*;
import java.util.concurrent.ConcurrentSkipListSet;
import java.util.concurrent.atomic.AtomicInteger;
import org.apache.kafka.common.utils.internals.Exit;
import org.junit.jupiter.api.extension.*;
import org.junit.platform.engine.*;
import org.junit.platform.engine.discovery.DiscoverySelectors;
import org.junit.platform.engine.support.descriptor.MethodSource;
import org.junit.platform.launcher.*;
import org.junit.platform.launcher.core.*;

/**
 * Runs test classes one after the other. Each argument is CLASS or CLASS#PATTERN, with a pattern for its methods.
 *
 * <p>Prints a line for each test, with tabs between: name, status, seconds, controllers started, notes, reason. After each
 * argument it prints "done" and the argument. Keeps the logs of failed tests below the folder in the property "logs".
 */
public final class Main implements TestExecutionListener {
    /** Whether Apache's controller stays in its place. */
    static final boolean APACHE = Boolean.getBoolean("apache");
    /** The controllers that the current test has started. */
    static final AtomicInteger controllers = new AtomicInteger();

    /** The limit for a test that has none of its own. */
    private static final String TEST_TIMEOUT = "240 s";
    /** A line has this much of an exception's message; the test's log has all of it. */
    private static final int REASON_CHARS_MAX = 500;
    private static final Path LOGS = Path.of(System.getProperty("logs"));
    private static final PrintStream CONSOLE = System.out;
    private static final Set<String> notes = new ConcurrentSkipListSet<>();
    private static volatile Path folder = LOGS;
    private static volatile OutputStream output = OutputStream.nullOutputStream();

    private final String suite;
    private long begin;

    private Main(String suite) {
        this.suite = suite;
    }

    /** Where the current test keeps its logs. */
    static Path folder() {
        return folder;
    }

    /** Adds a note to the line of the current test. One that begins with "YAKt" fails the test. */
    static void note(String text) {
        notes.add(text);
    }

    public static void main(String[] arguments) {
        PrintStream toTest = new PrintStream(new OutputStream() {
            public void write(int value) throws IOException { output.write(value); }
            public void write(byte[] bytes, int from, int length) throws IOException { output.write(bytes, from, length); }
        });
        System.setOut(toTest);
        System.setErr(toTest);
        // After a signal all further tests would fail, and be stored as results.
        Runtime.getRuntime().addShutdownHook(new Thread(() -> {
            CONSOLE.close();
            YaktController.killAll();
        }));
        Launcher launcher = LauncherFactory.create();
        for (String argument : arguments) {
            String[] parts = argument.split("#", 2);
            String methods = parts.length == 1 ? ".*" : parts[1];
            launcher.execute(LauncherDiscoveryRequestBuilder.request().selectors(DiscoverySelectors.selectClass(parts[0]))
                .filters((PostDiscoveryFilter) test -> FilterResult.includedIf(method(test.getSource()).matches(methods)))
                // @ClusterTest needs the first parameter. The Scala suites read their arguments from the display name.
                .configurationParameter("junit.jupiter.extensions.autodetection.enabled", "true")
                .configurationParameter("junit.jupiter.params.displayname.default", "{displayName}.{argumentsWithNames}")
                .configurationParameter("junit.jupiter.execution.timeout.default", TEST_TIMEOUT).build(), new Main(parts[0]));
            CONSOLE.println("done\t" + argument);
        }
        YaktController.killAll();
        // Some tests leave threads that never end.
        Runtime.getRuntime().halt(0);
    }

    /** The group protocol concerns only brokers and clients, so a test that exists for both runs with the new one. */
    public static final class SkipClassicGroupProtocol implements ExecutionCondition {
        public ConditionEvaluationResult evaluateExecutionCondition(ExtensionContext test) {
            boolean isSecondRun = test.getDisplayName().contains("groupProtocol=classic") && test.getTestMethod()
                .map(method -> Arrays.toString(method.getAnnotations()).contains("GroupProtocolParametersAll")).orElse(false);
            return isSecondRun ? ConditionEvaluationResult.disabled("classic group protocol") : ConditionEvaluationResult.enabled("");
        }
    }

    private static String method(Optional<TestSource> source) {
        return source.orElse(null) instanceof MethodSource method ? method.getMethodName() : "(class)";
    }

    /** CLASS.METHOD, and [N] for one of several runs of the method. */
    private String name(TestIdentifier test) {
        String last = test.getUniqueIdObject().getLastSegment().getValue();
        return suite + "." + method(test.getSource()) + (last.startsWith("#") ? "[" + last.substring(1) + "]" : "");
    }

    @Override
    public void executionStarted(TestIdentifier test) {
        if (!test.isTest()) return;
        try {
            folder = Files.createDirectories(LOGS.resolve(name(test)));
            deleteLogs();
            output = new FileOutputStream(folder.resolve("jvm.log").toFile());
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
        // A broker that is interrupted during its start would end the JVM, and with it all later tests.
        Exit.Procedure refuse = (status, message) -> { throw new IllegalStateException("Kafka exits with status " + status + ": " + message); };
        Exit.setExitProcedure(refuse);
        Exit.setHaltProcedure(refuse);
        controllers.set(0);
        notes.clear();
        begin = System.nanoTime();
    }

    @Override
    public void executionFinished(TestIdentifier test, TestExecutionResult result) {
        boolean hasFailed = result.getStatus() == TestExecutionResult.Status.FAILED;
        if (!test.isTest() && !hasFailed) return;
        hasFailed |= notes.stream().anyMatch(note -> note.startsWith("YAKt"));
        String status = hasFailed ? "failed" : result.getStatus() == TestExecutionResult.Status.ABORTED ? "aborted" : "passed";
        String seconds = String.format(Locale.ROOT, "%.1f", test.isTest() ? (System.nanoTime() - begin) / 1e9 : 0);
        String reason = result.getThrowable().map(Main::withRootCause).orElse("");
        CONSOLE.println(String.join("\t", name(test), status, seconds, controllers.toString(), oneLine(String.join("; ", notes)), reason));
        if (!test.isTest()) return;
        try (OutputStream log = output) {
            result.getThrowable().ifPresent(error -> error.printStackTrace(new PrintStream(log)));
            output = OutputStream.nullOutputStream();
            YaktController.killAll();
            if (!hasFailed) {
                deleteLogs();
                Files.delete(folder);
            }
            folder = LOGS;
        } catch (IOException error) {
            throw new UncheckedIOException(error);
        }
    }

    private static void deleteLogs() {
        for (File file : folder.toFile().listFiles()) file.delete();
    }

    private static String withRootCause(Throwable error) {
        Throwable root = error;
        while (root.getCause() != null) root = root.getCause();
        return oneLine(error.toString()) + (root == error ? "" : " <- " + oneLine(root.toString()));
    }

    private static String oneLine(String text) {
        return (text.length() > REASON_CHARS_MAX ? text.substring(0, REASON_CHARS_MAX) + "..." : text).replaceAll("\\s+", " ");
    }
}
