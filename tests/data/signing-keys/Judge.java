/**
 * Writes judged.tsv: forms of signing keys and of token headers, each with the result of Kafka's validator. A line has the name,
 * the result, the JWKS document and the token. The keys are new in each run. Run it in this folder:
 *
 *     java -cp '../../../target/compat/libs/*' Judge.java >judged.tsv
 */
import java.math.BigInteger;
import java.nio.file.Files;
import java.nio.file.Path;
import java.security.KeyPair;
import java.security.KeyPairGenerator;
import java.security.KeyStore;
import java.security.MessageDigest;
import java.security.PrivateKey;
import java.security.Signature;
import java.security.cert.Certificate;
import java.security.interfaces.ECPublicKey;
import java.security.spec.MGF1ParameterSpec;
import java.security.spec.PSSParameterSpec;
import java.util.Arrays;
import java.util.Base64;
import java.util.HashMap;
import java.util.LinkedHashMap;
import java.util.List;
import java.util.Map;
import java.util.function.UnaryOperator;
import javax.crypto.Mac;
import javax.crypto.spec.SecretKeySpec;
import javax.security.auth.login.AppConfigurationEntry;
import org.apache.kafka.common.config.ConfigDef;
import org.apache.kafka.common.security.oauthbearer.BrokerJwtValidator;
import org.jose4j.json.JsonUtil;
import org.jose4j.jwk.JsonWebKey;
import org.jose4j.jwk.PublicJsonWebKey;

public class Judge {
    static final String CLAIMS = "{\"sub\":\"a\",\"iat\":1,\"exp\":9000000000}";

    public static void main(String[] args) throws Exception {
        KeyPair ec = generate("EC", 256), other = generate("EC", 256), p384 = generate("EC", 384), rsa = generate("RSA", 2048);
        judgeCurves(ec, p384);
        judgeRsa(rsa);
        judgeFields(ec);
        judgeSelection(ec, other, p384);
        judgeCertificates(other);
    }

    static void judgeCurves(KeyPair ec, KeyPair p384) throws Exception {
        for (int bits : new int[] {256, 384, 521}) {
            String algorithm = "ES" + Math.min(bits, 512);
            int size = (bits + 7) / 8;
            KeyPair pair;
            // x begins with a zero byte, and y does not.
            do pair = generate("EC", bits);
            while (x(pair).bitLength() > size * 8 - 8 || ((ECPublicKey) pair.getPublic()).getW().getAffineY().bitLength() != bits);
            String token = token(pair, algorithm);
            judge(algorithm, token, key(pair));
            judge(algorithm + " without the leading zero", token, key(pair, "x", encode(x(pair))));
            judge(algorithm + " with a sign byte", token, changed(pair, "y", text -> encode(prefixed(0, decode(text)))));
            judge(algorithm + " with a larger number", token, changed(pair, "y", text -> encode(prefixed(1, decode(text)))));
            judge(algorithm + " by another key", token, key(generate("EC", bits)));
        }
        judgeBase64("ES256", ec, "x");
        String token = token(ec, "ES256");
        judge("coordinates in the other order", token, key(ec, "x", key(ec).get("y"), "y", key(ec).get("x")));
        judge("no y", token, key(ec, "y", null));
        judge("no curve", token, key(ec, "crv", null));
        judge("another curve", token, key(ec, "crv", "P-384"));
        judge("a curve in small letters", token, key(ec, "crv", "p-256"));
        judge("the curve secp256k1", token, key(ec, "crv", "secp256k1"));
        judge("ES384 on P-256", token(ec, "ES384"), key(ec));
        judge("ES512 on P-384", token(p384, "ES512"), key(p384));
        judge("ES256 on P-384", token(p384, "ES256"), key(p384));
        KeyPair ed = generate("Ed25519", 255), ed448 = generate("Ed448", 448);
        judge("Ed25519", token(ed, "EdDSA"), key(ed));
        judgeBase64("EdDSA", ed, "x");
        judge("Ed25519 as X25519", token(ed, "EdDSA"), key(ed, "crv", "X25519"));
        judge("Ed25519 as Ed448", token(ed, "EdDSA"), key(ed, "crv", "Ed448"));
        judge("Ed448", token(ed448, "EdDSA"), key(ed448));
    }

    static void judgeBase64(String algorithm, KeyPair pair, String field) throws Exception {
        String token = token(pair, algorithm);
        judge(algorithm + " in standard Base64", token, changed(pair, field, text -> Base64.getEncoder().encodeToString(decode(text))));
        judge(algorithm + " with line breaks", token, changed(pair, field, text -> text.replaceAll(".{32}", "$0\r\n ")));
        judge(algorithm + " with padding in the middle", token, changed(pair, field, text -> text.replaceFirst(".{8}", "$0=")));
    }

    static void judgeRsa(KeyPair rsa) throws Exception {
        for (String algorithm : List.of("RS256", "RS384", "RS512", "PS256", "PS384", "PS512")) {
            judge(algorithm + " by a key for RS256", token(rsa, algorithm), key(rsa, "alg", "RS256"));
        }
        judgeBase64("RS256", rsa, "n");
        String token = token(rsa, "RS256");
        judge("RSA with sign bytes", token, key(rsa, "n", encode(prefixed(0, decode(key(rsa).get("n")))), "e", "AAEAAQ=="));
        judge("RSA with another modulus", token, changed(rsa, "n", text -> encode(prefixed(1, decode(text)))));
        KeyPair small = generate("RSA", 1024);
        judge("RSA with 1024 bits", token(small, "RS256"), key(small));
        byte[] secret = new byte[32];
        String text = signedText(fields("alg", "HS256", "kid", "k"));
        Mac mac = Mac.getInstance("HmacSHA256");
        mac.init(new SecretKeySpec(secret, "HmacSHA256"));
        judge("HS256 with a published secret", text + "." + encode(mac.doFinal(text.getBytes())),
            fields("kty", "oct", "kid", "k", "k", encode(secret)));
    }

    static void judgeFields(KeyPair ec) throws Exception {
        String token = token(ec, "ES256");
        Object[][] keyFields = {
            {"alg", ""}, {"alg", "EC"}, {"alg", "ES384"}, {"alg", "ECDH-ES"}, {"alg", 7}, {"use", "sig"}, {"use", "enc"}, {"use", ""},
            {"key_ops", List.of("sign", "verify")}, {"key_ops", List.of("sign")}, {"key_ops", List.of()}, {"key_ops", "verify"},
            {"kty", "ec"}, {"kty", null}, {"kid", "K"}, {"kid", null}, {"x5c", List.of()}, {"issuer", List.of(7)},
        };
        for (Object[] field : keyFields) judge("key with " + field[0] + "=" + field[1], token, key(ec, field));
        Object[][] headerFields = {
            {"kid", null}, {"kid", ""}, {"typ", "at+jwt"}, {"cty", "json"}, {"cty", "JWT"}, {"crit", List.of("x"), "x", 1},
            {"crit", List.of("b64"), "b64", true}, {"crit", List.of("b64"), "b64", false}, {"alg", "es256"}, {"x5t", "any"},
        };
        for (Object[] field : headerFields) judge("header with " + Arrays.toString(field), token(ec, "ES256", field), key(ec));
    }

    static void judgeSelection(KeyPair ec, KeyPair other, KeyPair p384) throws Exception {
        String token = token(ec, "ES256"), unnamed = token(ec, "ES256", "kid", null);
        judge("the first key with its id", token, key(ec), key(other));
        judge("the second key with its id", token, key(other), key(ec));
        judge("after a key with another id", token, key(other, "kid", "j"), key(ec));
        judge("after a key for another algorithm", token, key(other, "alg", "ES384"), key(ec));
        judge("after a key for encryption", token, key(other, "use", "enc"), key(ec));
        judge("after a key on another curve", token, key(p384), key(ec));
        judge("after an invalid key", token, key(other, "x", null), key(ec));
        judge("two keys for other algorithms", token, key(ec, "alg", "EC"), key(other, "alg", "EC"));
        judge("the first key without an id in the token", unnamed, key(ec), key(other, "kid", "j"));
        judge("the second key without an id in the token", unnamed, key(other, "kid", "j"), key(ec));
        for (String field : List.of("x5t", "x5t#S256")) {
            String named = token(ec, "ES256", "kid", null, field, "a");
            judge("the second key with its " + field, named, key(other, field, "b"), key(ec, field, "a"));
            judge("a key with another " + field, named, key(ec, field, "b"));
        }
    }

    static void judgeCertificates(KeyPair other) throws Exception {
        for (String type : List.of("EC", "RSA")) {
            Path file = Files.createTempDirectory("judge").resolve("store");
            new ProcessBuilder("keytool", "-genkeypair", "-keyalg", type, "-keysize", type.equals("EC") ? "256" : "2048",
                "-dname", "CN=a", "-storepass", "secret", "-keystore", file.toString()).start().waitFor();
            KeyStore store = KeyStore.getInstance(file.toFile(), "secret".toCharArray());
            Files.delete(file);
            Files.delete(file.getParent());
            Certificate certificate = store.getCertificate("mykey");
            KeyPair pair = new KeyPair(certificate.getPublicKey(), (PrivateKey) store.getKey("mykey", "secret".toCharArray()));
            List<String> chain = List.of(Base64.getEncoder().encodeToString(certificate.getEncoded()));
            String algorithm = type.equals("EC") ? "ES256" : "RS256";
            String[] field = type.equals("EC") ? new String[] {"x5t#S256", "SHA-256"} : new String[] {"x5t", "SHA-1"};
            String thumbprint = encode(MessageDigest.getInstance(field[1]).digest(certificate.getEncoded()));
            judge(type + " with the thumbprint of its certificate", token(pair, algorithm, field[0], thumbprint), key(pair, "x5c", chain));
            judge(type + " with another thumbprint", token(pair, algorithm, field[0], "a"), key(pair, "x5c", chain));
            judge("a key with another certificate for " + type, token(other, "ES256"), key(other, "x5c", chain));
        }
    }

    static void judge(String name, String token, Object... keys) throws Exception {
        String document = JsonUtil.toJson(Map.of("keys", List.of(keys)));
        Path file = Files.writeString(Files.createTempFile("judge", ".json"), document);
        System.setProperty("org.apache.kafka.sasl.oauthbearer.allowed.urls", file.toUri().toString());
        Map<String, Object> config = new HashMap<>(new ConfigDef().withClientSaslSupport().parse(Map.of(
            "sasl.oauthbearer.jwks.endpoint.url", file.toUri().toString(),
            "sasl.oauthbearer.allow.unverified.issuer", "true", "sasl.oauthbearer.allow.unverified.audience", "true")));
        String result = "accepted";
        try (BrokerJwtValidator validator = new BrokerJwtValidator()) {
            validator.configure(config, "OAUTHBEARER",
                List.of(new AppConfigurationEntry("m", AppConfigurationEntry.LoginModuleControlFlag.REQUIRED, Map.of())));
            validator.validate(token);
        } catch (RuntimeException error) {
            result = "refused";
        }
        Files.delete(file);
        System.out.println(String.join("\t", name, result, document, token));
    }

    static KeyPair generate(String type, int bits) throws Exception {
        KeyPairGenerator generator = KeyPairGenerator.getInstance(type);
        generator.initialize(bits);
        return generator.generateKeyPair();
    }

    /** Names and values in turn. A later value replaces an earlier one, and null removes it. */
    static Map<String, Object> fields(Object... pairs) {
        return with(new LinkedHashMap<>(), pairs);
    }

    static Map<String, Object> with(Map<String, Object> fields, Object... pairs) {
        for (int index = 0; index < pairs.length; index += 2) fields.put((String) pairs[index], pairs[index + 1]);
        fields.values().removeIf(value -> value == null);
        return fields;
    }

    static Map<String, Object> key(KeyPair pair, Object... changes) throws Exception {
        JsonWebKey key = PublicJsonWebKey.Factory.newPublicJwk(pair.getPublic());
        return with(with(key.toParams(JsonWebKey.OutputControlLevel.PUBLIC_ONLY), "kid", "k"), changes);
    }

    static Map<String, Object> changed(KeyPair pair, String field, UnaryOperator<String> change) throws Exception {
        return key(pair, field, change.apply((String) key(pair).get(field)));
    }

    static String token(KeyPair pair, String algorithm, Object... headerChanges) throws Exception {
        String bits = algorithm.substring(2);
        Signature signature = Signature.getInstance(switch (algorithm.substring(0, 2)) {
            case "ES" -> "SHA" + bits + "withECDSAinP1363Format";
            case "RS" -> "SHA" + bits + "withRSA";
            case "PS" -> "RSASSA-PSS";
            default -> "EdDSA";
        });
        if (algorithm.startsWith("PS")) {
            String hash = "SHA-" + bits;
            signature.setParameter(new PSSParameterSpec(hash, "MGF1", new MGF1ParameterSpec(hash), Integer.parseInt(bits) / 8, 1));
        }
        String text = signedText(with(fields("alg", algorithm, "kid", "k"), headerChanges));
        signature.initSign(pair.getPrivate());
        signature.update(text.getBytes());
        return text + "." + encode(signature.sign());
    }

    static String signedText(Map<String, Object> header) {
        return encode(JsonUtil.toJson(header).getBytes()) + "." + encode(CLAIMS.getBytes());
    }

    static BigInteger x(KeyPair pair) {
        return ((ECPublicKey) pair.getPublic()).getW().getAffineX();
    }

    static byte[] prefixed(int first, byte[] bytes) {
        byte[] result = new byte[bytes.length + 1];
        result[0] = (byte) first;
        System.arraycopy(bytes, 0, result, 1, bytes.length);
        return result;
    }

    /** The number without leading zero bytes. */
    static String encode(BigInteger number) {
        byte[] bytes = number.toByteArray();
        return encode(Arrays.copyOfRange(bytes, bytes[0] == 0 ? 1 : 0, bytes.length));
    }

    static String encode(byte[] bytes) {
        return Base64.getUrlEncoder().withoutPadding().encodeToString(bytes);
    }

    static byte[] decode(Object text) {
        return Base64.getUrlDecoder().decode((String) text);
    }
}
