import java.io.BufferedReader;
import java.io.FileInputStream;
import java.io.InputStreamReader;
import java.io.PrintStream;
import java.time.Duration;
import java.util.List;
import java.util.Map;
import java.util.Properties;
import java.util.Set;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;

import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.QuorumInfo;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.server.config.AbstractKafkaConfig;

/**
 * What Strimzi's operator asks of controllers before it restarts one, with Kafka's own client and the operator's rules
 * (KafkaQuorumCheck and KafkaConfigurationDiff, 1.2.0).
 *
 * <p>The argument is a file with the client's properties. Each line of standard input is a command, and has a line as answer:
 *
 * <pre>
 * connect          reads the file, and makes a new client: "done"
 * leader           the id of the leader
 * voters           their ids, such as [1, 2, 3]
 * remove ID        what kafka-metadata-quorum remove-controller does: "done"
 * may-restart ID   "yes", or "no" and how many of the others follow
 * compare ID FILE  the keys whose values are not those of this file, which the operator would restart the node for
 * set KEY VALUE    sets a cluster-wide dynamic key: "done"
 * </pre>
 */
public final class StrimziOperator {
    private static final long FETCH_TIMEOUT_MILLIS = 2_000;
    /** Keys that the operator never compares. */
    private static final Set<String> IGNORED = Set.of("broker.id", "advertised.listeners", "broker.rack");

    private StrimziOperator() {
    }

    public static void main(String[] arguments) throws Exception {
        BufferedReader lines = new BufferedReader(new InputStreamReader(System.in));
        // Answers alone go there.
        PrintStream answers = System.out;
        System.setOut(System.err);
        Admin admin = null;
        for (String line = lines.readLine(); line != null; line = lines.readLine()) {
            if (line.equals("connect")) {
                if (admin != null) {
                    admin.close(Duration.ZERO);
                }
                admin = Admin.create(properties(arguments[0]));
            }
            answers.println(answer(admin, line.split(" ")));
        }
    }

    private static String answer(Admin admin, String[] words) throws Exception {
        try {
            return switch (words[0]) {
                case "connect" -> "done";
                case "voters" -> quorum(admin).voters().stream().map(it -> it.replicaId()).sorted().toList().toString();
                case "remove" -> remove(admin, Integer.parseInt(words[1]));
                case "leader" -> "" + quorum(admin).leaderId();
                case "may-restart" -> mayRestart(quorum(admin), Integer.parseInt(words[1]));
                case "compare" -> compare(admin, words[1], properties(words[2]));
                case "set" -> set(admin, words[1], words[2]);
                default -> throw new IllegalArgumentException(words[0]);
            };
        } catch (ExecutionException error) {
            return "failed: " + error.getCause();
        }
    }

    private static Properties properties(String file) throws Exception {
        Properties properties = new Properties();
        try (FileInputStream stream = new FileInputStream(file)) {
            properties.load(stream);
        }
        return properties;
    }

    private static QuorumInfo quorum(Admin admin) throws Exception {
        return admin.describeMetadataQuorum().quorumInfo().get();
    }

    private static String remove(Admin admin, int id) throws Exception {
        for (QuorumInfo.ReplicaState voter : quorum(admin).voters()) {
            if (voter.replicaId() == id) {
                admin.removeRaftVoter(id, voter.replicaDirectoryId()).all().get();
            }
        }
        return "done";
    }

    /** A majority of all voters must be caught up without this one; of two, the other one. */
    private static String mayRestart(QuorumInfo quorum, int id) {
        long now = quorum.voters().stream()
            .filter(voter -> voter.replicaId() == quorum.leaderId())
            .mapToLong(voter -> voter.lastCaughtUpTimestamp().orElse(-1))
            .findFirst().orElse(-1);
        long others = quorum.voters().stream()
            .filter(voter -> voter.replicaId() != id)
            .filter(voter -> now - voter.lastCaughtUpTimestamp().orElse(-1) < FETCH_TIMEOUT_MILLIS)
            .count();
        int all = quorum.voters().size();
        long needed = all <= 2 ? all - 1 : (all + 2) / 2;
        return now >= 0 && others >= needed ? "yes" : "no: " + others + " of " + all + " voters follow";
    }

    /** Keys with secrets are not told, and the operator does not compare its own variables. */
    private static String compare(Admin admin, String id, Properties wanted) throws Exception {
        ConfigResource node = new ConfigResource(ConfigResource.Type.BROKER, id);
        Set<String> known = AbstractKafkaConfig.CONFIG_DEF.names();
        Set<String> different = new TreeSet<>();
        for (ConfigEntry entry : admin.describeConfigs(List.of(node)).all().get().get(node).entries()) {
            String value = wanted.getProperty(entry.name());
            boolean isDynamic = entry.source() == ConfigEntry.ConfigSource.DYNAMIC_DEFAULT_BROKER_CONFIG;
            if (!known.contains(entry.name()) || IGNORED.contains(entry.name()) || entry.isSensitive() || isDynamic) {
                continue;
            }
            if (value == null ? !entry.isDefault() : !value.contains("${") && !value.equals(entry.value())) {
                different.add(entry.name() + "=" + entry.value());
            }
        }
        return different.toString();
    }

    private static String set(Admin admin, String key, String value) throws Exception {
        ConfigResource all = new ConfigResource(ConfigResource.Type.BROKER, "");
        AlterConfigOp operation = new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(all, List.of(operation))).all().get();
        return "done";
    }
}
