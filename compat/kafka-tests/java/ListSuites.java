package kafkatests;

import java.io.IOException;
import java.io.InputStream;
import java.lang.reflect.Modifier;
import java.nio.charset.StandardCharsets;
import java.util.*;
import java.util.jar.JarEntry;
import java.util.jar.JarFile;
import org.junit.platform.commons.annotation.Testable;
import org.junit.platform.commons.support.AnnotationSupport;

/** Prints the test classes in Kafka's test jars that can start a controller. */
public final class ListSuites {
    /** A class that names one of these types, or whose superclass does, uses one of Kafka's two harnesses. */
    private static final List<String> HARNESSES = List.of("/test/api/ClusterTest", "/test/api/ClusterTemplate", "/KafkaClusterTestKit", "/QuorumTestHarness");

    public static void main(String[] arguments) throws IOException {
        Set<String> suites = new TreeSet<>();
        for (String path : System.getProperty("java.class.path").split(":")) {
            if (!path.endsWith("-test.jar")) continue;
            try (JarFile jar = new JarFile(path)) {
                for (JarEntry entry : Collections.list(jar.entries())) {
                    String name = entry.getName().replaceFirst("\\.class$", "").replace('/', '.');
                    if (entry.getName().endsWith(".class") && isSuite(name)) suites.add(name);
                }
            }
        }
        suites.forEach(System.out::println);
    }

    private static boolean isSuite(String name) throws IOException {
        // A benchmark, which needs a chart library.
        if (name.contains("ReplicationQuotasTestRig")) return false;
        Class<?> type;
        try {
            type = Class.forName(name, false, ListSuites.class.getClassLoader());
        } catch (ClassNotFoundException | LinkageError missingSuperclass) {
            return false;
        }
        boolean usesHarness = false;
        for (Class<?> each = type; each != null; each = each.getSuperclass()) usesHarness |= namesHarness(each);
        return usesHarness && !Modifier.isAbstract(type.getModifiers()) && hasTests(type);
    }

    private static boolean namesHarness(Class<?> type) throws IOException {
        try (InputStream file = type.getResourceAsStream("/" + type.getName().replace('.', '/') + ".class")) {
            return HARNESSES.stream().anyMatch(new String(file.readAllBytes(), StandardCharsets.ISO_8859_1)::contains);
        }
    }

    private static boolean hasTests(Class<?> type) {
        for (Class<?> each = type; each != null; each = each.getSuperclass()) {
            if (Arrays.stream(each.getDeclaredMethods()).anyMatch(method -> AnnotationSupport.isAnnotated(method, Testable.class))) return true;
        }
        return false;
    }
}
