package kafkatests;

import static java.util.concurrent.CompletableFuture.completedFuture;

import com.fasterxml.jackson.databind.JsonNode;
import com.yammer.metrics.core.*;
import java.lang.reflect.InvocationHandler;
import java.util.*;
import java.util.concurrent.ConcurrentHashMap;
import kafka.network.SocketServer;
import kafka.raft.KafkaRaftManager;
import net.bytebuddy.ByteBuddy;
import net.bytebuddy.description.modifier.Visibility;
import net.bytebuddy.dynamic.scaffold.subclass.ConstructorStrategy;
import net.bytebuddy.implementation.InvocationHandlerAdapter;
import net.bytebuddy.matcher.ElementMatchers;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.common.Uuid;
import org.apache.kafka.common.acl.*;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.internals.Plugin;
import org.apache.kafka.common.message.*;
import org.apache.kafka.common.metrics.Quota;
import org.apache.kafka.common.network.ListenerName;
import org.apache.kafka.common.protocol.Errors;
import org.apache.kafka.common.requests.*;
import org.apache.kafka.common.resource.*;
import org.apache.kafka.common.security.auth.KafkaPrincipal;
import org.apache.kafka.controller.*;
import org.apache.kafka.metadata.BrokerRegistrationReply;
import org.apache.kafka.raft.*;
import org.apache.kafka.server.authorizer.*;
import org.apache.kafka.server.metrics.KafkaYammerMetrics;
import org.apache.kafka.server.quota.ControllerMutationQuotaManager;
import org.apache.kafka.server.quota.QuotaFactory.QuotaManagers;
import org.objenesis.ObjenesisHelper;

/** The controller's Java objects that harnesses use to wait and to prepare, answered from the YAKt process. Any other call fails. */
@SuppressWarnings("unchecked")
final class ControllerObjects {
    interface MethodBody {
        Object call(Object[] arguments) throws Exception;
    }

    private static final Map<Class<?>, Class<?>> SUBCLASSES = new ConcurrentHashMap<>();

    static final MetricName UNCLEAN_ELECTIONS = new MetricName("kafka.controller", "ControllerStats", "UncleanLeaderElectionsPerSec");

    /** The registry has no public way to add a meter of ours. */
    static Map<MetricName, Object> meters() throws ReflectiveOperationException {
        var field = MetricsRegistry.class.getDeclaredField("metrics");
        field.setAccessible(true);
        return (Map<MetricName, Object>) field.get(KafkaYammerMetrics.defaultRegistry());
    }

    static void install(YaktController node, boolean authorizer) throws ReflectiveOperationException {
        meters().put(UNCLEAN_ELECTIONS, view(Meter.class, Map.of("stop", a -> null, "processWith", a -> null, "count", a -> node.page("/metrics").lines()
            .filter(line -> line.startsWith("kafka_controller_controllerstats_uncleanleaderelections_total "))
            .mapToLong(line -> (long) Double.parseDouble(line.split(" ")[1])).findFirst().orElseThrow())));
        var server = node.server;
        server.socketServer_$eq(view(SocketServer.class, Map.of(
            "boundPort", a -> node.ports.get(((ListenerName) a[0]).value()),
            "config", a -> server.config())));
        RaftLog log = view(RaftLog.class, Map.of("endOffset", a -> new LogOffsetMetadata(node.alive() ? node.get("/v1/quorum").path("high_watermark").asLong() : 0)));
        server.sharedServer().raftManager_$eq(view(KafkaRaftManager.class, Map.of("raftLog", a -> log)));
        server.controller_$eq(view(Controller.class, Map.of(
            "isActive", a -> node.alive() && node.get("/v1/quorum").path("role").asText().equals("leader"),
            "curClaimEpoch", a -> node.get("/v1/quorum").path("role").asText().equals("leader") ? node.get("/v1/quorum").path("term").asInt() : -1,
            "waitForReadyBrokers", a -> {
                while (node.list("brokers").stream().filter(it -> !it.get("fenced").asBoolean()).count() < (int) a[0]) Thread.sleep(20);
                return completedFuture(null);
            },
            "findAllTopicIds", a -> completedFuture(topicIds(node)),
            "findTopicIds", a -> {
                Map<String, Uuid> ids = topicIds(node);
                Map<String, ResultOrError<Uuid>> found = new HashMap<>();
                for (String name : (Collection<String>) a[1]) {
                    found.put(name, ids.containsKey(name) ? ResultOrError.of(ids.get(name)) : ResultOrError.of(new ApiError(Errors.UNKNOWN_TOPIC_OR_PARTITION)));
                }
                return completedFuture(found);
            },
            "incrementalAlterConfigs", a -> completedFuture(alterConfigs(node, a)),
            "registerBroker", a -> {
                var response = (BrokerRegistrationResponseData) node.send(new BrokerRegistrationRequest.Builder((BrokerRegistrationRequestData) a[1]).build()).data();
                Errors.forCode(response.errorCode()).maybeThrow();
                return completedFuture(new BrokerRegistrationReply(response.brokerEpoch()));
            })));
        var mutations = view(ControllerMutationQuotaManager.class, Map.of("quota", a -> mutationQuota(node, a[0] instanceof KafkaPrincipal it ? it.getName() : (String) a[0])));
        server.quotaManagers_$eq(new QuotaManagers(null, null, null, mutations, null, null, null, Optional.empty()));
        if (authorizer) {
            Authorizer acls = view(Authorizer.class, Map.of(
                "acls", a -> node.list("acls").stream().map(ControllerObjects::acl).filter(((AclBindingFilter) a[0])::matches).toList(),
                "createAcls", a -> createAcls(node, (List<AclBinding>) a[1]),
                "deleteAcls", a -> deleteAcls(node, (List<AclBindingFilter>) a[1])));
            server.authorizerPlugin_$eq(scala.Option.apply(Plugin.wrapInstance(acls, null, "authorizer.class.name")));
        }
    }

    private static Map<String, Uuid> topicIds(YaktController node) throws Exception {
        Map<String, Uuid> ids = new HashMap<>();
        node.list("topics").forEach(it -> ids.put(it.get("name").asText(), Uuid.fromString(it.get("id").asText())));
        return ids;
    }

    private static Quota mutationQuota(YaktController node, String user) throws Exception {
        for (JsonNode it : node.list("quotas")) {
            JsonNode rate = it.findValue("controller_mutation_rate");
            if (rate != null && it.toString().contains('"' + user + '"')) return Quota.upperBound(rate.asDouble());
        }
        return Quota.upperBound(Long.MAX_VALUE);
    }

    private static Map<ConfigResource, ApiError> alterConfigs(YaktController node, Object[] arguments) throws Exception {
        Map<ConfigResource, Collection<AlterConfigOp>> changes = new HashMap<>();
        ((Map<ConfigResource, Map<String, Map.Entry<AlterConfigOp.OpType, String>>>) arguments[1]).forEach((resource, keys) -> changes.put(resource,
            keys.entrySet().stream().map(it -> new AlterConfigOp(new org.apache.kafka.clients.admin.ConfigEntry(it.getKey(), it.getValue().getValue()), it.getValue().getKey())).toList()));
        var response = node.send(new IncrementalAlterConfigsRequest.Builder(changes.keySet(), changes, (boolean) arguments[2]).build());
        return IncrementalAlterConfigsResponse.fromResponseData((IncrementalAlterConfigsResponseData) response.data());
    }

    private static AclBinding acl(JsonNode it) {
        return new AclBinding(
            new ResourcePattern(ResourceType.valueOf(constant(it, "resource")), it.get("name").asText(), PatternType.valueOf(constant(it, "pattern"))),
            new AccessControlEntry(it.get("principal").asText(), it.get("host").asText(),
                AclOperation.valueOf(constant(it, "operation")), AclPermissionType.valueOf(constant(it, "permission"))));
    }

    private static String constant(JsonNode of, String field) {
        return of.get(field).asText().replaceAll("([a-z])([A-Z])", "$1_$2").toUpperCase(Locale.ROOT);
    }

    private static Object createAcls(YaktController node, List<AclBinding> acls) throws Exception {
        var request = new CreateAclsRequestData().setCreations(acls.stream().map(CreateAclsRequest::aclCreation).toList());
        return ((CreateAclsResponse) node.send(new CreateAclsRequest.Builder(request).build())).results().stream()
            .map(it -> completedFuture(it.errorCode() == 0 ? AclCreateResult.SUCCESS : new AclCreateResult(Errors.forCode(it.errorCode()).exception(it.errorMessage())))).toList();
    }

    private static Object deleteAcls(YaktController node, List<AclBindingFilter> filters) throws Exception {
        var request = new DeleteAclsRequestData().setFilters(filters.stream().map(DeleteAclsRequest::deleteAclsFilter).toList());
        return ((DeleteAclsResponse) node.send(new DeleteAclsRequest.Builder(request).build())).filterResults().stream()
            .map(it -> completedFuture(it.errorCode() != 0 ? new AclDeleteResult(Errors.forCode(it.errorCode()).exception(it.errorMessage()))
                : new AclDeleteResult(it.matchingAcls().stream().map(acl -> new AclDeleteResult.AclBindingDeleteResult(DeleteAclsResponse.aclBinding(acl))).toList()))).toList();
    }

    /** An Error, because the tests repeat a step for up to a minute after an exception. */
    static Error missing(String what) {
        Main.note("needs " + what);
        return new Error("needs the controller's Java object: " + what);
    }

    /** An object of this class or interface, made without a constructor, that knows only the given methods. */
    private static <T> T view(Class<T> type, Map<String, MethodBody> methods) {
        Class<?> subclass = SUBCLASSES.computeIfAbsent(type, key -> new ByteBuddy().subclass(type, ConstructorStrategy.Default.NO_CONSTRUCTORS)
            .defineField("handler", InvocationHandler.class, Visibility.PUBLIC)
            .method(ElementMatchers.isPublic().and(ElementMatchers.not(ElementMatchers.isDeclaredBy(Object.class)))).intercept(InvocationHandlerAdapter.toField("handler"))
            .make().load(ControllerObjects.class.getClassLoader()).getLoaded());
        T view = type.cast(ObjenesisHelper.newInstance(subclass));
        InvocationHandler handler = (self, method, arguments) -> {
            MethodBody body = methods.get(method.getName());
            if (body != null) return body.call(arguments);
            throw missing(type.getSimpleName() + "." + method.getName());
        };
        try {
            subclass.getField("handler").set(view, handler);
        } catch (ReflectiveOperationException e) {
            throw new IllegalStateException(e);
        }
        return view;
    }
}
