// Writes the stores that only Java makes, and prints what Java says to each chain and Kafka to each store.
// A line has the file, the use, and the principal or `refused` with the reason. See make.sh.

import java.io.*;
import java.net.*;
import java.nio.file.*;
import java.security.*;
import java.security.cert.Certificate;
import java.security.cert.*;
import java.security.spec.*;
import java.util.*;
import java.util.concurrent.*;
import javax.net.ssl.*;
import org.apache.kafka.common.config.*;
import org.apache.kafka.common.security.ssl.DefaultSslEngineFactory;
import org.bouncycastle.jce.provider.BouncyCastleProvider;

public class Verdicts {
    static final char[] STORE = "store-secret".toCharArray(), KEY = "key-secret".toCharArray();

    public static void main(String[] arguments) throws Exception {
        Path chains = Path.of(arguments[0], "chains"), stores = Path.of(arguments[0], "stores");
        String ordinary = Files.readString(chains.resolve("ordinary.pem"));
        for (Path file : Files.list(chains).sorted().toList()) {
            String judged = Files.readString(file);
            print(file, "client", () -> handshake(context(ordinary, judged), context(judged, ordinary), true));
            print(file, "server", () -> handshake(context(judged, ordinary), context(ordinary, judged), false));
        }
        writeStores(stores, certificates(ordinary.split("TRUSTED")[1])[0]);
        for (Path file : Files.list(stores).sorted().toList()) {
            print(file, "store", () -> open(file));
        }
        System.exit(0);
    }

    static void print(Path file, String use, Callable<String> verdict) {
        String said;
        try {
            said = verdict.call();
        } catch (Throwable error) {
            while (error.getCause() != null) error = error.getCause();
            said = "refused\t" + String.valueOf(error.getMessage()).lines().findFirst().orElse("");
        }
        System.out.writeBytes((file.getFileName() + "\t" + use + "\t" + said + "\n").getBytes(java.nio.charset.StandardCharsets.UTF_8));
    }

    static String handshake(SSLContext server, SSLContext client, boolean judgesClient) throws Exception {
        // Only the plain sockets are closed, since closing an SSLSocket can wait for its peer.
        try (var listener = new ServerSocket(0, 1, InetAddress.getLoopbackAddress());
             var one = new Socket(listener.getInetAddress(), listener.getLocalPort());
             var two = listener.accept()) {
            one.setTcpNoDelay(true);
            two.setTcpNoDelay(true);
            var dialled = (SSLSocket) client.getSocketFactory().createSocket(one, "localhost", one.getPort(), true);
            var accepted = (SSLSocket) server.getSocketFactory().createSocket(two, null, true);
            accepted.setNeedClientAuth(judgesClient);
            SSLParameters parameters = dialled.getSSLParameters();
            parameters.setEndpointIdentificationAlgorithm("https");
            dialled.setSSLParameters(parameters);
            SSLSocket judge = judgesClient ? accepted : dialled, other = judgesClient ? dialled : accepted;
            new Thread(other::getSession).start();
            judge.startHandshake();
            return "User:" + judge.getSession().getPeerPrincipal().getName();
        }
    }

    /** Returns a context with the key and chain of one file, and the trust store of another. */
    static SSLContext context(String own, String trusted) throws Exception {
        KeyStore keys = empty(KeyStore.getInstance("JKS")), trust = empty(KeyStore.getInstance("JKS"));
        Certificate[] chain = certificates(own.split("TRUSTED")[0]);
        var encoded = new PKCS8EncodedKeySpec(Base64.getMimeDecoder().decode(own.split("-----")[2]));
        keys.setKeyEntry("own", KeyFactory.getInstance(chain[0].getPublicKey().getAlgorithm()).generatePrivate(encoded), KEY, chain);
        trust.setCertificateEntry("trusted", certificates(trusted.split("TRUSTED")[1])[0]);
        var keyManagers = KeyManagerFactory.getInstance("SunX509");
        keyManagers.init(keys, KEY);
        var trustManagers = TrustManagerFactory.getInstance("PKIX");
        trustManagers.init(trust);
        var manager = (X509TrustManager) trustManagers.getTrustManagers()[0];
        SSLContext context = SSLContext.getInstance("TLSv1.3");
        context.init(new KeyManager[] {showsAlways((X509KeyManager) keyManagers.getKeyManagers()[0])}, new TrustManager[] {manager}, null);
        return context;
    }

    /** Java's clients keep a certificate back if the server does not name its issuer. Other clients show it. */
    static X509KeyManager showsAlways(X509KeyManager manager) {
        return (X509KeyManager) java.lang.reflect.Proxy.newProxyInstance(null, new Class<?>[] {X509KeyManager.class}, (self, method, values) -> {
            if (method.getName().startsWith("choose")) values[1] = null;
            return method.invoke(manager, values);
        });
    }

    static Certificate[] certificates(String text) throws Exception {
        var bytes = new ByteArrayInputStream(text.substring(text.indexOf("-----BEGIN CERT")).getBytes());
        return CertificateFactory.getInstance("X.509").generateCertificates(bytes).toArray(new Certificate[0]);
    }

    static KeyStore empty(KeyStore store) throws Exception {
        store.load(null, null);
        return store;
    }

    static void writeStores(Path folder, Certificate root) throws Exception {
        KeyStore usual = KeyStore.getInstance(folder.resolve("key-usual.p12").toFile(), STORE);
        String alias = usual.aliases().nextElement();
        var kinds = Map.of(
            "key-own-password.p12", KeyStore.getInstance("PKCS12"),
            "key-own-password.jceks", KeyStore.getInstance("JCEKS"),
            "key-bouncy-castle.p12", KeyStore.getInstance("PKCS12", new BouncyCastleProvider()));
        for (var kind : kinds.entrySet()) {
            KeyStore store = empty(kind.getValue());
            store.setCertificateEntry("authority", root);
            store.setKeyEntry("store", usual.getKey(alias, STORE), keyPassword(kind.getKey()), usual.getCertificateChain(alias));
            write(store, folder.resolve(kind.getKey()));
        }
        for (String name : List.of("trust-encrypted.p12", "trust-plain.p12")) {
            if (name.contains("plain")) System.setProperty("keystore.pkcs12.certProtectionAlgorithm", "NONE");
            KeyStore store = empty(KeyStore.getInstance("PKCS12"));
            store.setCertificateEntry("authority", root);
            write(store, folder.resolve(name));
        }
    }

    static void write(KeyStore store, Path file) throws Exception {
        try (var out = Files.newOutputStream(file)) {
            store.store(out, STORE);
        }
    }

    static char[] keyPassword(String name) {
        return name.endsWith(".pem") || name.contains("own-password") ? KEY : STORE;
    }

    /** Opens a store as Kafka does. A trust store gets no password. */
    static String open(Path file) throws Exception {
        String name = file.getFileName().toString(), kind = name.startsWith("key") ? "keystore" : "truststore";
        String type = name.endsWith(".pem") ? "PEM" : name.endsWith(".p12") ? "PKCS12" : "JCEKS";
        var settings = new HashMap<>(Map.of("ssl." + kind + ".location", file.toString(), "ssl." + kind + ".type", type));
        if (kind.equals("keystore")) settings.put("ssl.key.password", new String(keyPassword(name)));
        if (kind.equals("keystore") && !type.equals("PEM")) settings.put("ssl.keystore.password", new String(STORE));
        var factory = new DefaultSslEngineFactory();
        factory.configure(new ConfigDef().withClientSslSupport().parse(settings));
        KeyStore store = kind.equals("keystore") ? factory.keystore() : factory.truststore();
        for (String alias : Collections.list(store.aliases())) {
            if (store.isKeyEntry(alias) == kind.equals("keystore")) {
                return "User:" + ((X509Certificate) store.getCertificate(alias)).getSubjectX500Principal().getName();
            }
        }
        throw new KeyStoreException("the store is empty");
    }
}
