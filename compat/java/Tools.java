import java.io.BufferedReader;
import java.io.ByteArrayOutputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.regex.Matcher;
import java.util.regex.Pattern;

import org.apache.kafka.common.utils.internals.Exit;

/**
 * Runs many of Kafka's command line tools in one JVM, since starting one for each costs a second.
 *
 * <p>Reads a command a line from standard input, for example
 * {@code kafka-topics --bootstrap-server 127.0.0.1:9092 --list}; single quotes group words. Prints each
 * command, what the tool wrote to standard output and standard error, and its status if it is not 0.
 * Other lines:
 *
 * <pre>
 * ## TEXT            is printed as it is
 * settle             waits until all brokers know what the controller knows (harness.propagation)
 * until REGEX        the next command is repeated until its output has a match, for brokers learn of
 *                    a change a moment after the controller; the last output is printed
 * while REGEX        the same, as long as there is a match
 * quietly COMMAND    prints nothing of it
 * let NAME REGEX     $NAME in the lines below stands for the first group of the match in the output above
 * ! COMMAND          is given to the shell; nothing is printed
 * </pre>
 */
public final class Tools {
    private static final Map<String, String> TOOLS = Map.ofEntries(
        Map.entry("kafka-acls", "org.apache.kafka.tools.AclCommand"),
        Map.entry("kafka-client-metrics", "org.apache.kafka.tools.ClientMetricsCommand"),
        Map.entry("kafka-cluster", "org.apache.kafka.tools.ClusterTool"),
        Map.entry("kafka-configs", "org.apache.kafka.tools.ConfigCommand"),
        Map.entry("kafka-delegation-tokens", "org.apache.kafka.tools.DelegationTokenCommand"),
        Map.entry("kafka-dump-log", "org.apache.kafka.tools.DumpLogSegments"),
        Map.entry("kafka-features", "org.apache.kafka.tools.FeatureCommand"),
        Map.entry("kafka-leader-election", "org.apache.kafka.tools.LeaderElectionCommand"),
        Map.entry("kafka-metadata-quorum", "org.apache.kafka.tools.MetadataQuorumCommand"),
        Map.entry("kafka-metadata-shell", "org.apache.kafka.shell.MetadataShell"),
        Map.entry("kafka-reassign-partitions", "org.apache.kafka.tools.reassign.ReassignPartitionsCommand"),
        Map.entry("kafka-storage", "kafka.tools.StorageTool"),
        Map.entry("kafka-topics", "org.apache.kafka.tools.TopicCommand"));
    private static final Pattern WORD = Pattern.compile("'([^']*)'|(\\S+)");

    /** Ends a tool where it would have ended the process. */
    private static final class Ended extends RuntimeException {
        private Ended() {
            super("ended", null, false, false);
        }
    }

    private static final PrintStream OUT = System.out;
    private static final PrintStream ERR = System.err;

    /** What the tool has written so far. */
    private static ByteArrayOutputStream written;
    /** Its output and status when it wanted to end the process; what it does after that, with the
     * exception that it did not expect, would not have happened. */
    private static String atEnd;
    private static int status;

    private static final long PATIENCE_MILLIS = 120_000;
    /** What takes longer is told on standard error. */
    private static final long SLOW_MILLIS = 2_000;
    /** The pattern of an {@code until} or {@code while}, for the next command. */
    private static Pattern awaited;
    private static boolean repeatedOn;
    /** The output of the last command, for {@code let}, and the values that were found in outputs. */
    private static String output = "";
    private static final Map<String, String> VALUES = new HashMap<>();

    public static void main(String[] args) throws Exception {
        Exit.setExitProcedure((status, message) -> end(status));
        Exit.setHaltProcedure((status, message) -> end(status));
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            if (!line.isBlank()) {
                obey(replaced(line));
            }
        }
        Runtime.getRuntime().halt(0); // admin clients may have left threads behind
    }

    private static void obey(String line) throws Exception {
        long begin = System.currentTimeMillis();
        obeyNow(line);
        long millis = System.currentTimeMillis() - begin;
        if (millis > SLOW_MILLIS) {
            ERR.println(millis + " ms: " + line);
        }
    }

    private static void obeyNow(String line) throws Exception {
        String[] parts = line.split(" ", 2);
        switch (parts[0]) {
            case "##" -> OUT.println(line);
            case "settle" -> settle();
            case "until", "while" -> {
                awaited = Pattern.compile(parts[1], Pattern.DOTALL);
                repeatedOn = parts[0].equals("while");
            }
            case "let" -> {
                String[] words = parts[1].split(" ", 2);
                Matcher matcher = Pattern.compile(words[1]).matcher(output);
                VALUES.put(words[0], matcher.find() ? matcher.group(1) : "not-found");
            }
            case "quietly" -> output = runUntil(words(parts[1]));
            case "!" -> new ProcessBuilder("sh", "-c", parts[1]).redirectErrorStream(true)
                .redirectOutput(ProcessBuilder.Redirect.DISCARD).start().waitFor();
            default -> {
                OUT.println("$ " + line);
                output = runUntil(words(line));
                OUT.print(output);
            }
        }
        OUT.flush();
    }

    private static void settle() throws Exception {
        Process process = new ProcessBuilder(System.getenv("PYTHON"), "-m", "harness.propagation").inheritIO().start();
        if (process.waitFor() != 0) {
            throw new IllegalStateException("the brokers do not catch up");
        }
    }

    private static String replaced(String line) {
        for (Map.Entry<String, String> value : VALUES.entrySet()) {
            line = line.replace("$" + value.getKey(), value.getValue());
        }
        return line;
    }

    private static String runUntil(List<String> words) throws InterruptedException {
        long deadline = System.currentTimeMillis() + PATIENCE_MILLIS;
        String text = run(words);
        while (awaited != null && awaited.matcher(text).find() == repeatedOn && System.currentTimeMillis() < deadline) {
            Thread.sleep(50);
            text = run(words);
        }
        awaited = null;
        return text;
    }

    private static void end(int wanted) {
        if (atEnd == null) {
            atEnd = written.toString();
            status = wanted;
        }
        throw new Ended();
    }

    private static List<String> words(String line) {
        List<String> words = new ArrayList<>();
        Matcher matcher = WORD.matcher(line);
        while (matcher.find()) {
            words.add(matcher.group(1) != null ? matcher.group(1) : matcher.group(2));
        }
        return words;
    }

    private static String run(List<String> words) {
        String tool = TOOLS.get(words.get(0));
        if (tool == null) {
            return "no such tool\n";
        }
        String[] args = words.subList(1, words.size()).toArray(new String[0]);
        written = new ByteArrayOutputStream();
        atEnd = null;
        status = 0;
        PrintStream both = new PrintStream(written, true);
        System.setOut(both);
        System.setErr(both);
        try {
            scala.Console.withOut(both, () -> call(tool, args));
        } finally {
            System.setOut(OUT);
            System.setErr(ERR);
        }
        String text = atEnd != null ? atEnd : written.toString();
        String closed = text.isEmpty() || text.endsWith("\n") ? text : text + "\n";
        return status == 0 ? closed : closed + "(status " + status + ")\n";
    }

    private static Object call(String tool, String[] args) {
        try {
            Class.forName(tool).getMethod("main", String[].class).invoke(null, (Object) args);
        } catch (java.lang.reflect.InvocationTargetException thrown) {
            if (!(thrown.getCause() instanceof Ended)) {
                System.err.println("thrown: " + thrown.getCause());
                status = 1;
            }
        } catch (ReflectiveOperationException impossible) {
            throw new IllegalStateException(impossible);
        }
        return null;
    }
}
