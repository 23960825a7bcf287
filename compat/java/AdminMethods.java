import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.LinkedHashMap;
import java.util.LinkedHashSet;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.TreeMap;
import java.util.TreeSet;
import java.util.concurrent.ExecutionException;

import org.apache.kafka.clients.admin.*;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.common.ElectionType;
import org.apache.kafka.common.KafkaFuture;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicCollection;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.metrics.KafkaMetric;
import org.apache.kafka.common.quota.*;
import org.apache.kafka.common.resource.*;

/**
 * Calls every public method of Kafka's {@code Admin} once or more, and prints a row for each: what it
 * answered. Fails if a method has no row, or a row no method.
 *
 * <p>The variable ENTRY_POINT says whether BOOTSTRAP is a broker (or a YAKt node, as clients see it) or a
 * controller. What a row needs beforehand is done through BROKER.
 */
@SuppressWarnings("removal") // deprecated methods are public all the same
public final class AdminMethods {
    private static final String TOPIC = "java-admin";
    private static final TopicPartition FIRST = new TopicPartition(TOPIC, 0);
    private static final TopicPartition SECOND = new TopicPartition(TOPIC, 1);
    private static final String GROUP = "java-admin-group";
    private static final String CONTROLLER_ID = "3000";
    private static final long PATIENCE_MILLIS = 120_000;

    private interface Call {
        Object run() throws Exception;
    }

    private static final Map<String, Call> ROWS = new LinkedHashMap<>();
    private static Admin admin;
    private static Admin helper;
    private static Admin sasl;

    public static void main(String[] args) throws Exception {
        topics();
        configs();
        partitions();
        groups();
        transactions();
        security();
        cluster();
        itself();
        checkComplete();
        boolean atController = System.getenv("ENTRY_POINT").equals("controller");
        Properties here = properties(System.getenv("BOOTSTRAP"));
        if (atController) {
            here.put("bootstrap.controllers", here.remove("bootstrap.servers"));
        }
        Properties secured = properties(System.getenv("SASL"));
        secured.put("security.protocol", "SASL_PLAINTEXT");
        secured.put("sasl.mechanism", "PLAIN");
        secured.put("sasl.jaas.config", "org.apache.kafka.common.security.plain.PlainLoginModule required "
            + "username=\"admin\" password=\"admin\";");
        admin = Admin.create(here);
        helper = Admin.create(properties(System.getenv("BROKER")));
        sasl = Admin.create(secured);
        if (atController) {
            helper.createTopics(List.of(newTopic())).all().get();
        }
        for (Map.Entry<String, Call> row : ROWS.entrySet()) {
            System.out.println("## " + row.getKey());
            long begin = System.currentTimeMillis();
            System.out.println(attempt(row.getValue()));
            long millis = System.currentTimeMillis() - begin;
            if (millis > 2_000) {
                System.err.println(millis + " ms: " + row.getKey());
            }
        }
        helper.deleteTopics(List.of(TOPIC)).all().get();
        Runtime.getRuntime().halt(0);
    }

    private static Properties properties(String address) {
        Properties properties = new Properties();
        properties.put("bootstrap.servers", address);
        properties.put("default.api.timeout.ms", "120000");
        properties.put("request.timeout.ms", "60000");
        return properties;
    }

    private static void checkComplete() {
        Set<String> methods = new TreeSet<>();
        for (var method : Admin.class.getMethods()) {
            methods.add(method.getName());
        }
        Set<String> without = new TreeSet<>(methods);
        without.removeAll(ROWS.keySet());
        Set<String> unknown = new TreeSet<>(ROWS.keySet());
        unknown.removeAll(methods);
        if (!without.isEmpty() || !unknown.isEmpty()) {
            throw new IllegalStateException("methods without a row: " + without + ", rows without a method: " + unknown);
        }
    }

    private static NewTopic newTopic() {
        return new NewTopic(TOPIC, Map.of(0, List.of(1, 2), 1, List.of(2, 1))).configs(Map.of("retention.ms", "60000"));
    }

    private static void topics() {
        ROWS.put("createTopics", () -> {
            CreateTopicsResult made = admin.createTopics(List.of(newTopic(),
                new NewTopic("java-wide", Optional.of(1), Optional.of((short) 9)),
                new NewTopic("java/wrong", 1, (short) 1)));
            CreateTopicsResult valid = admin.createTopics(List.of(new NewTopic("java-valid", 3, (short) 2)),
                new CreateTopicsOptions().validateOnly(true));
            return lines("made", shown(made.values()), "partitions", attempt(() -> made.numPartitions(TOPIC)),
                "replicas", attempt(() -> made.replicationFactor(TOPIC)),
                "config", attempt(() -> made.config(TOPIC)), "validated", shown(valid.values()),
                "again", attempt(() -> admin.createTopics(List.of(newTopic())).values()));
        });
        ROWS.put("listTopics", () -> {
            settle();
            Set<String> names = new TreeSet<>(admin.listTopics().names().get());
            names.removeIf(name -> !name.startsWith("java"));
            return names;
        });
        ROWS.put("describeTopics", () -> {
            Uuid id = helper.describeTopics(List.of(TOPIC)).topicNameValues().get(TOPIC).get().topicId();
            return lines("by name", admin.describeTopics(List.of(TOPIC, "java-missing")).topicNameValues(),
                "by id", admin.describeTopics(TopicCollection.ofTopicIds(List.of(id))).topicIdValues());
        });
        ROWS.put("createPartitions", () -> lines(
            "more", attempt(() -> admin.createPartitions(
                Map.of(TOPIC, NewPartitions.increaseTo(3, List.of(List.of(1, 2))))).values()),
            "fewer", attempt(() -> admin.createPartitions(Map.of(TOPIC, NewPartitions.increaseTo(1))).values()),
            "validated", admin.createPartitions(Map.of(TOPIC, NewPartitions.increaseTo(9)),
                new CreatePartitionsOptions().validateOnly(true)).values(),
            "of nothing", admin.createPartitions(Map.of("java-missing", NewPartitions.increaseTo(9))).values()));
        ROWS.put("deleteRecords", () -> {
            until(() -> !helper.listOffsets(Map.of(FIRST, OffsetSpec.latest())).all().get().isEmpty());
            return lines("low watermark", attempt(() -> admin.deleteRecords(Map.of(FIRST, RecordsToDelete.beforeOffset(-1)))
                .lowWatermarks().get(FIRST).get().lowWatermark()));
        });
        ROWS.put("listOffsets", () -> perKey(List.of(FIRST, SECOND),
            admin.listOffsets(Map.of(FIRST, OffsetSpec.latest(), SECOND, OffsetSpec.earliest()))::partitionResult));
    }

    private static final ConfigResource TOPIC_CONFIG = new ConfigResource(ConfigResource.Type.TOPIC, TOPIC);
    private static final ConfigResource DEFAULTS = new ConfigResource(ConfigResource.Type.BROKER, "");

    private static AlterConfigOp set(String key, String value) {
        return new AlterConfigOp(new ConfigEntry(key, value), AlterConfigOp.OpType.SET);
    }

    private static void configs() {
        ROWS.put("incrementalAlterConfigs", () -> lines(
            "topic", admin.incrementalAlterConfigs(Map.of(TOPIC_CONFIG, List.of(set("max.message.bytes", "2000"),
                new AlterConfigOp(new ConfigEntry("cleanup.policy", "compact"), AlterConfigOp.OpType.APPEND),
                new AlterConfigOp(new ConfigEntry("retention.ms", ""), AlterConfigOp.OpType.DELETE)))).values(),
            "wrong value", admin.incrementalAlterConfigs(Map.of(TOPIC_CONFIG, List.of(set("max.message.bytes", "many")))).values(),
            "defaults", admin.incrementalAlterConfigs(Map.of(DEFAULTS, List.of(set("log.cleaner.threads", "2")))).values(),
            "group", admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.GROUP, GROUP),
                List.of(set("consumer.session.timeout.ms", "50000")))).values(),
            "metrics", admin.incrementalAlterConfigs(Map.of(new ConfigResource(ConfigResource.Type.CLIENT_METRICS, TOPIC),
                List.of(set("interval.ms", "10000")))).values()));
        ROWS.put("describeConfigs", () -> {
            settle();
            return admin.describeConfigs(List.of(TOPIC_CONFIG, DEFAULTS,
                new ConfigResource(ConfigResource.Type.TOPIC, "java-missing"))).values();
        });
        ROWS.put("listConfigResources", () -> {
            settle();
            return admin.listConfigResources(Set.of(ConfigResource.Type.CLIENT_METRICS, ConfigResource.Type.BROKER,
                ConfigResource.Type.GROUP), new ListConfigResourcesOptions()).all();
        });
        ROWS.put("listClientMetricsResources", () -> {
            Object listed = shown(admin.listClientMetricsResources().all());
            helper.incrementalAlterConfigs(Map.of(
                DEFAULTS, List.of(new AlterConfigOp(new ConfigEntry("log.cleaner.threads", ""), AlterConfigOp.OpType.DELETE)),
                new ConfigResource(ConfigResource.Type.GROUP, GROUP),
                List.of(new AlterConfigOp(new ConfigEntry("consumer.session.timeout.ms", ""), AlterConfigOp.OpType.DELETE)),
                new ConfigResource(ConfigResource.Type.CLIENT_METRICS, TOPIC),
                List.of(new AlterConfigOp(new ConfigEntry("interval.ms", ""), AlterConfigOp.OpType.DELETE)))).all().get();
            return listed;
        });
    }

    private static void partitions() {
        ROWS.put("alterPartitionReassignments", () -> lines(
            "swapped", admin.alterPartitionReassignments(Map.of(FIRST, move(2, 1))).values(),
            "to nowhere", admin.alterPartitionReassignments(Map.of(SECOND, move(9))).values(),
            "called off", admin.alterPartitionReassignments(Map.of(SECOND, Optional.empty())).values(),
            "of nothing", admin.alterPartitionReassignments(Map.of(new TopicPartition("java-missing", 0), move(1))).values()));
        ROWS.put("listPartitionReassignments", () -> {
            until(() -> helper.listPartitionReassignments().reassignments().get().isEmpty());
            settle();
            return lines("all", admin.listPartitionReassignments().reassignments(),
                "some", admin.listPartitionReassignments(Set.of(FIRST, new TopicPartition("java-missing", 0))).reassignments());
        });
        ROWS.put("electLeaders", () -> {
            until(() -> helper.describeTopics(List.of(TOPIC)).allTopicNames().get().get(TOPIC).partitions().get(0)
                .replicas().get(0).id() == 2);
            return lines("preferred", admin.electLeaders(ElectionType.PREFERRED, Set.of(FIRST, SECOND)).partitions(),
                "unclean", admin.electLeaders(ElectionType.UNCLEAN, Set.of(FIRST, new TopicPartition("java-missing", 0)))
                    .partitions());
        });
        ROWS.put("describeLogDirs", () -> {
            Map<Object, Object> found = new TreeMap<>();
            for (var broker : admin.describeLogDirs(List.of(1, 2)).allDescriptions().get().entrySet()) {
                Set<TopicPartition> replicas = new LinkedHashSet<>();
                broker.getValue().values().forEach(directory -> replicas.addAll(directory.replicaInfos().keySet()));
                replicas.removeIf(replica -> !replica.topic().equals(TOPIC));
                found.put(broker.getKey(), broker.getValue().size() + " directories, " + shown(replicas));
            }
            return found;
        });
        TopicPartitionReplica replica = new TopicPartitionReplica(TOPIC, 1, 2);
        String directory = System.getenv("RUN") + "/broker2-more";
        ROWS.put("alterReplicaLogDirs", () -> lines(
            "moved", admin.alterReplicaLogDirs(Map.of(replica, directory)).values(),
            "to nowhere", admin.alterReplicaLogDirs(Map.of(replica, "/nowhere")).values()));
        ROWS.put("describeReplicaLogDirs", () -> {
            until(() -> directory.equals(helper.describeReplicaLogDirs(List.of(replica)).all().get().get(replica)
                .getCurrentReplicaLogDir()));
            return admin.describeReplicaLogDirs(List.of(replica)).values();
        });
    }

    private static Optional<NewPartitionReassignment> move(Integer... brokers) {
        return Optional.of(new NewPartitionReassignment(List.of(brokers)));
    }

    private static void groups() {
        ROWS.put("alterConsumerGroupOffsets", () -> {
            Map<TopicPartition, OffsetAndMetadata> offsets = Map.of(FIRST, new OffsetAndMetadata(0), SECOND, new OffsetAndMetadata(0));
            // The group's coordinator loads for a moment.
            until(() -> helper.alterConsumerGroupOffsets(GROUP, offsets).all().get() == null);
            return lines("altered", admin.alterConsumerGroupOffsets(GROUP, offsets).partitionResult(FIRST),
                "of nothing", admin.alterConsumerGroupOffsets(GROUP, Map.of(new TopicPartition("java-missing", 0),
                    new OffsetAndMetadata(0))).partitionResult(new TopicPartition("java-missing", 0)));
        });
        ROWS.put("listConsumerGroupOffsets", () -> admin.listConsumerGroupOffsets(GROUP).partitionsToOffsetAndMetadata());
        ROWS.put("describeConsumerGroups", () -> admin.describeConsumerGroups(List.of(GROUP, "java-missing")).describedGroups());
        ROWS.put("describeClassicGroups", () -> admin.describeClassicGroups(List.of(GROUP, "java-missing")).describedGroups());
        ROWS.put("listGroups", () -> only(GROUP, admin.listGroups().all().get()));
        ROWS.put("listConsumerGroups", () -> only(GROUP, admin.listConsumerGroups().all().get()));
        ROWS.put("removeMembersFromConsumerGroup", () -> admin.removeMembersFromConsumerGroup(GROUP,
            new RemoveMembersFromConsumerGroupOptions(Set.of(new MemberToRemove("java")))).all());
        ROWS.put("deleteConsumerGroupOffsets", () -> {
            DeleteConsumerGroupOffsetsResult result = admin.deleteConsumerGroupOffsets(GROUP, Set.of(SECOND));
            return perKey(List.of(SECOND), result::partitionResult);
        });
        ROWS.put("alterShareGroupOffsets", () -> {
            until(() -> helper.alterShareGroupOffsets("java-shared", Map.of(FIRST, 0L)).all().get() == null);
            return lines("altered", admin.alterShareGroupOffsets("java-shared", Map.of(FIRST, 0L)).partitionResult(FIRST));
        });
        ROWS.put("listShareGroupOffsets", () -> admin.listShareGroupOffsets(Map.of("java-shared", new ListShareGroupOffsetsSpec()))
            .partitionsToOffsetInfo("java-shared"));
        ROWS.put("describeShareGroups", () -> admin.describeShareGroups(List.of("java-shared", "java-missing")).describedGroups());
        ROWS.put("deleteShareGroupOffsets", () -> admin.deleteShareGroupOffsets("java-shared", Set.of(TOPIC)).topicResult(TOPIC));
        ROWS.put("deleteShareGroups", () -> admin.deleteShareGroups(List.of("java-shared", "java-missing")).deletedGroups());
        ROWS.put("alterStreamsGroupOffsets", () -> admin.alterStreamsGroupOffsets(GROUP, Map.of(FIRST, new OffsetAndMetadata(0))).all());
        ROWS.put("listStreamsGroupOffsets", () -> admin.listStreamsGroupOffsets(Map.of(GROUP, new ListStreamsGroupOffsetsSpec()))
            .partitionsToOffsetAndMetadata(GROUP));
        ROWS.put("describeStreamsGroups", () -> admin.describeStreamsGroups(List.of(GROUP)).describedGroups());
        ROWS.put("deleteStreamsGroupOffsets", () -> admin.deleteStreamsGroupOffsets(GROUP, Set.of(FIRST)).all());
        ROWS.put("deleteStreamsGroups", () -> admin.deleteStreamsGroups(List.of("java-missing")).deletedGroups());
        ROWS.put("deleteConsumerGroups", () -> admin.deleteConsumerGroups(List.of(GROUP, "java-missing")).deletedGroups());
    }

    private static void transactions() {
        ROWS.put("fenceProducers", () -> {
            until(() -> helper.fenceProducers(List.of("java-admin")).all().get() == null);
            return lines("fenced", admin.fenceProducers(List.of("java-admin")).fencedProducers());
        });
        ROWS.put("listTransactions", () -> {
            List<String> found = new ArrayList<>();
            for (TransactionListing listing : admin.listTransactions().all().get()) {
                if (listing.transactionalId().equals("java-admin")) {
                    found.add(listing.transactionalId() + " " + listing.state());
                }
            }
            return found;
        });
        ROWS.put("describeTransactions", () -> lines(
            "known", admin.describeTransactions(List.of("java-admin")).description("java-admin").get().state(),
            "unknown", admin.describeTransactions(List.of("java-never")).description("java-never")));
        ROWS.put("describeProducers", () -> admin.describeProducers(List.of(FIRST)).partitionResult(FIRST).get().activeProducers());
        ROWS.put("abortTransaction", () -> admin.abortTransaction(new AbortTransactionSpec(FIRST, 1, (short) 0, 0)).all());
        ROWS.put("forceTerminateTransaction", () -> lines(
            "known", admin.forceTerminateTransaction("java-admin").result(),
            "unknown", admin.forceTerminateTransaction("java-missing").result()));
    }

    private static void security() {
        AclBinding binding = new AclBinding(new ResourcePattern(ResourceType.TOPIC, TOPIC, PatternType.LITERAL),
            new AccessControlEntry("User:java", "*", AclOperation.READ, AclPermissionType.ALLOW));
        AclBindingFilter filter = new AclBindingFilter(
            new ResourcePatternFilter(ResourceType.TOPIC, TOPIC, PatternType.ANY), AccessControlEntryFilter.ANY);
        ROWS.put("createAcls", () -> lines("made", admin.createAcls(List.of(binding)).values(),
            "with an empty name", admin.createAcls(List.of(new AclBinding(
                new ResourcePattern(ResourceType.TOPIC, "", PatternType.LITERAL), binding.entry()))).values()));
        ROWS.put("describeAcls", () -> {
            settle();
            return admin.describeAcls(filter).values();
        });
        ROWS.put("deleteAcls", () -> {
            Map<AclBindingFilter, Object> deleted = new LinkedHashMap<>();
            for (var it : admin.deleteAcls(List.of(filter)).values().entrySet()) {
                deleted.put(it.getKey(), attempt(() -> {
                    List<Object> bindings = new ArrayList<>();
                    it.getValue().get().values().forEach(one -> bindings.add(one.binding()));
                    return bindings;
                }));
            }
            return deleted;
        });
        ROWS.put("alterUserScramCredentials", () -> lines(
            "made", admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("java",
                new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_256, 8192), "secret"))).values(),
            "too few iterations", admin.alterUserScramCredentials(List.of(new UserScramCredentialUpsertion("java",
                new ScramCredentialInfo(ScramMechanism.SCRAM_SHA_512, 1), "secret"))).values(),
            "of nobody", admin.alterUserScramCredentials(List.of(
                new UserScramCredentialDeletion("nobody", ScramMechanism.SCRAM_SHA_256))).values()));
        ROWS.put("describeUserScramCredentials", () -> {
            settle();
            Object shown = lines("some", shown(attempt(() -> admin.describeUserScramCredentials(List.of("java")).all())),
                "nobody", attempt(() -> admin.describeUserScramCredentials(List.of("nobody")).description("nobody")),
                "all", attempt(() -> only("java", admin.describeUserScramCredentials().all().get().values())));
            helper.alterUserScramCredentials(List.of(
                new UserScramCredentialDeletion("java", ScramMechanism.SCRAM_SHA_256))).all().get();
            return shown;
        });
        tokens();
    }

    /** Hidden from every comparison: it differs from run to run. */
    private static byte[] hmac = {1};

    private static void tokens() {
        ROWS.put("createDelegationToken", () -> lines("here", admin.createDelegationToken().delegationToken(),
            "with SASL", attempt(() -> {
                var token = sasl.createDelegationToken(new CreateDelegationTokenOptions().maxLifetimeMs(86400000)).delegationToken().get();
                hmac = token.hmac();
                return token.tokenInfo().owner();
            })));
        ROWS.put("describeDelegationToken", () -> {
            until(() -> sasl.describeDelegationToken().delegationTokens().get().stream()
                .anyMatch(token -> java.util.Arrays.equals(token.hmac(), hmac)));
            return lines("here", admin.describeDelegationToken().delegationTokens(), "with SASL", attempt(() -> {
                List<String> owners = new ArrayList<>();
                sasl.describeDelegationToken().delegationTokens().get().forEach(token -> owners.add(token.tokenInfo().ownerAsString()));
                return owners;
            }));
        });
        ROWS.put("renewDelegationToken", () -> {
            // The controller, too, learns of its own token a moment later.
            until(() -> sasl.renewDelegationToken(hmac).expiryTimestamp().get() > 0);
            return lines("here", attempt(() -> admin.renewDelegationToken(hmac).expiryTimestamp()),
                "with SASL", attempt(() -> sasl.renewDelegationToken(hmac).expiryTimestamp().get() > 0),
                "another", attempt(() -> sasl.renewDelegationToken(new byte[] {1}).expiryTimestamp()));
        });
        ROWS.put("expireDelegationToken", () -> lines("here", attempt(() -> admin.expireDelegationToken(hmac).expiryTimestamp()),
            "with SASL", attempt(() -> sasl.expireDelegationToken(hmac,
                new ExpireDelegationTokenOptions().expiryTimePeriodMs(-1)).expiryTimestamp().get() > 0),
            "one that is unknown", attempt(() -> sasl.expireDelegationToken(new byte[] {1}).expiryTimestamp())));
        ROWS.put("alterClientQuotas", () -> {
            ClientQuotaEntity user = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, "java"));
            return lines(
                "made", admin.alterClientQuotas(List.of(new ClientQuotaAlteration(user,
                    List.of(new ClientQuotaAlteration.Op("producer_byte_rate", 1000.0))))).values(),
                "unknown key", admin.alterClientQuotas(List.of(new ClientQuotaAlteration(user,
                    List.of(new ClientQuotaAlteration.Op("no_such_quota", 1000.0))))).values(),
                "validated", admin.alterClientQuotas(List.of(new ClientQuotaAlteration(user,
                    List.of(new ClientQuotaAlteration.Op("consumer_byte_rate", 1000.0)))),
                    new AlterClientQuotasOptions().validateOnly(true)).values());
        });
        ROWS.put("describeClientQuotas", () -> {
            ClientQuotaFilter java = ClientQuotaFilter.containsOnly(
                List.of(ClientQuotaFilterComponent.ofEntity(ClientQuotaEntity.USER, "java")));
            settle();
            Object shown = shown(attempt(() -> admin.describeClientQuotas(java).entities()));
            helper.alterClientQuotas(List.of(new ClientQuotaAlteration(new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, "java")),
                List.of(new ClientQuotaAlteration.Op("producer_byte_rate", null))))).all().get();
            return shown;
        });
    }

    private static void cluster() {
        ROWS.put("describeCluster", () -> {
            DescribeClusterResult cluster = admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(true));
            TreeSet<Integer> ids = new TreeSet<>();
            for (Node node : cluster.nodes().get()) {
                ids.add(node.id());
            }
            return lines("id", cluster.clusterId(), "nodes", ids, "controller", cluster.controller().get().id() >= 0,
                "authorized", cluster.authorizedOperations());
        });
        ROWS.put("describeFeatures", () -> {
            FeatureMetadata features = admin.describeFeatures().featureMetadata().get();
            return lines("finalized", features.finalizedFeatures(), "supported", features.supportedFeatures());
        });
        ROWS.put("updateFeatures", () -> lines(
            "validated", admin.updateFeatures(Map.of("share.version",
                new FeatureUpdate((short) 0, FeatureUpdate.UpgradeType.SAFE_DOWNGRADE)), new UpdateFeaturesOptions().validateOnly(true)).values(),
            "beyond", admin.updateFeatures(Map.of("transaction.version",
                new FeatureUpdate((short) 9, FeatureUpdate.UpgradeType.UPGRADE))).values()));
        ROWS.put("unregisterBroker", () -> {
            new ProcessBuilder(System.getenv("PYTHON"), "-m", "harness.frames", "register",
                "--controller", System.getenv("CONTROLLER"), "--id", "8").inheritIO().start().waitFor();
            return lines("registered", attempt(() -> admin.unregisterBroker(8).all()),
                "not registered", attempt(() -> admin.unregisterBroker(8).all()));
        });
        ROWS.put("unregisterController", () -> {
            new ProcessBuilder(System.getenv("PYTHON"), "-m", "harness.frames", "register-controller",
                "--controller", System.getenv("CONTROLLER"), "--id", "3009").inheritIO().start().waitFor();
            return lines("registered", attempt(() -> admin.unregisterController(3009).all()),
                "not registered", attempt(() -> admin.unregisterController(3009).all()),
                "the one that leads", attempt(() -> admin.unregisterController(Integer.parseInt(CONTROLLER_ID)).all()));
        });
        ROWS.put("describeMetadataQuorum", () -> {
            QuorumInfo quorum = admin.describeMetadataQuorum().quorumInfo().get();
            List<Integer> voters = new ArrayList<>();
            quorum.voters().forEach(voter -> voters.add(voter.replicaId()));
            Set<Integer> observers = new TreeSet<>();
            quorum.observers().forEach(observer -> observers.add(observer.replicaId()));
            return lines("leader", quorum.leaderId(), "voters", voters, "observers", observers, "nodes", quorum.nodes().keySet());
        });
        Uuid directory = new Uuid(0, 9);
        ROWS.put("addRaftVoter", () -> admin.addRaftVoter(Integer.parseInt(CONTROLLER_ID), directory,
            Set.of(new RaftVoterEndpoint("CONTROLLER", "127.0.0.1", 1))).all());
        ROWS.put("removeRaftVoter", () -> {
            // The sentence shows Java objects.
            String said = attempt(() -> admin.removeRaftVoter(9, directory).all());
            return said.replaceAll("(VoterNotFoundException:) .*", "$1 SENTENCE");
        });
        ROWS.put("deleteTopics", () -> {
            helper.createTopics(List.of(new NewTopic("java-gone", Map.of(0, List.of(1))))).all().get();
            Uuid id = until(() -> helper.describeTopics(List.of("java-gone")).allTopicNames().get().get("java-gone")).topicId();
            String shown = lines(
                "by id", attempt(() -> admin.deleteTopics(TopicCollection.ofTopicIds(List.of(id))).topicIdValues()),
                "by name", attempt(() -> admin.deleteTopics(List.of("java-gone", "java-missing")).topicNameValues()));
            attempt(() -> helper.deleteTopics(List.of("java-gone")).all());
            return shown;
        });
    }

    /** Methods that ask nobody. */
    private static void itself() {
        ROWS.put("clientInstanceId", () -> admin.clientInstanceId(Duration.ofSeconds(5)));
        ROWS.put("metrics", () -> !admin.metrics().isEmpty());
        ROWS.put("registerMetricForSubscription", () -> {
            admin.registerMetricForSubscription((KafkaMetric) admin.metrics().values().iterator().next());
            return "done";
        });
        ROWS.put("unregisterMetricFromSubscription", () -> {
            admin.unregisterMetricFromSubscription((KafkaMetric) admin.metrics().values().iterator().next());
            return "done";
        });
        ROWS.put("create", () -> admin != null);
        ROWS.put("close", () -> {
            admin.close();
            return "done";
        });
    }

    /** Waits until all brokers know what the controller knows. */
    private static void settle() throws Exception {
        Process process = new ProcessBuilder(System.getenv("PYTHON"), "-m", "harness.propagation").inheritIO().start();
        if (process.waitFor() != 0) {
            throw new IllegalStateException("the brokers do not catch up");
        }
    }

    private static <T> T until(java.util.concurrent.Callable<T> question) throws Exception {
        long deadline = System.currentTimeMillis() + PATIENCE_MILLIS;
        while (true) {
            try {
                T answer = question.call();
                if (!Boolean.FALSE.equals(answer)) {
                    return answer;
                }
            } catch (ExecutionException retriable) {
                if (System.currentTimeMillis() > deadline) {
                    throw retriable;
                }
            }
            if (System.currentTimeMillis() > deadline) {
                throw new IllegalStateException("it does not come true");
            }
            Thread.sleep(50);
        }
    }

    private static List<Object> only(String name, Collection<?> all) {
        return new ArrayList<>(all.stream().filter(it -> it.toString().contains("'" + name + "'")
            || it.toString().contains("name=" + name + ",")).toList());
    }

    private static <K, V> Map<K, Object> perKey(List<K> keys, java.util.function.Function<K, KafkaFuture<V>> result) {
        Map<K, Object> found = new LinkedHashMap<>();
        keys.forEach(key -> found.put(key, result.apply(key)));
        return found;
    }

    /** A line for each name and value. */
    private static String lines(Object... namesAndValues) {
        StringBuilder text = new StringBuilder();
        for (int i = 0; i < namesAndValues.length; i += 2) {
            text.append(i > 0 ? "\n" : "").append(namesAndValues[i]).append(": ").append(shown(namesAndValues[i + 1]));
        }
        return text.toString();
    }

    private static String attempt(Call call) {
        try {
            return shown(call.run());
        } catch (Throwable error) {
            Throwable cause = error instanceof ExecutionException ? error.getCause() : error;
            return cause.getClass().getSimpleName() + ": " + cause.getMessage();
        }
    }

    /** What a result says, always in the same order and without what differs from run to run. */
    private static String shown(Object value) {
        if (value instanceof KafkaFuture<?> future) {
            return attempt(future::get);
        }
        if (value instanceof Optional<?> optional) {
            return optional.map(AdminMethods::shown).orElse("none");
        }
        if (value instanceof Throwable error) {
            return error.getClass().getSimpleName() + ": " + error.getMessage();
        }
        if (value instanceof Map<?, ?> map) {
            Map<String, String> sorted = new TreeMap<>();
            map.forEach((key, it) -> sorted.put(shown(key), shown(it)));
            return sorted.toString();
        }
        if (value instanceof Config config) {
            Set<String> entries = new TreeSet<>();
            for (ConfigEntry entry : config.entries()) {
                entries.add(entry.name() + "=" + entry.value() + " " + entry.source() + (entry.isReadOnly() ? " read-only" : ""));
            }
            return "\n  " + String.join("\n  ", entries);
        }
        if (value instanceof Collection<?> many) {
            List<String> all = new ArrayList<>();
            many.forEach(it -> all.add(shown(it)));
            if (!(value instanceof List)) {
                all.sort(null);
            }
            return all.toString();
        }
        return String.valueOf(value)
            .replaceAll("(?i)(epoch=)\\d+", "$1N").replaceAll("(?i)(epoch=Optional(?:Int)?\\[)\\d+", "$1N")
            .replaceAll("(coordinator=\\S+ \\(id: )\\d", "$1N").replaceAll("broker2-more", "broker2");
    }
}
