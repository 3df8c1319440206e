package io.github.pegasuskv.spark.read;

import io.github.pegasuskv.spark.backup.Snapshot;
import java.util.Set;
import java.util.concurrent.ConcurrentHashMap;
import org.apache.spark.SparkConf;
import org.apache.spark.SparkContext;
import org.slf4j.Logger;
import org.slf4j.LoggerFactory;

/** Warns when tasks would carry a backup key to executors over unencrypted connections. */
public final class KeyExposure {
    private static final Logger LOG = LoggerFactory.getLogger(KeyExposure.class);
    private static final Set<String> WARNED = ConcurrentHashMap.newKeySet(); // application and backup folder

    private KeyExposure() {}

    /** Logs the warning, once for each application and backup folder. */
    public static void check(SparkContext spark, Snapshot snapshot) {
        if (snapshot.carriesKey() && !spark.isLocal() && !isEncrypted(spark.getConf(), spark.version())
            && WARNED.add(spark.applicationId() + " " + snapshot.root)) {
            LOG.warn("The backup key of {} is sent to executors unencrypted: anyone who can read this network can "
                + "decrypt the backups. Set spark.authenticate=true and spark.network.crypto.enabled=true.",
                snapshot.root);
        }
    }

    /** Spark ignores its own ciphers without authentication, and has TLS for RPC since version 4. */
    static boolean isEncrypted(SparkConf conf, String sparkVersion) {
        boolean cipher = conf.getBoolean("spark.network.crypto.enabled", false)
            || conf.getBoolean("spark.authenticate.enableSaslEncryption", false);
        return cipher && conf.getBoolean("spark.authenticate", false)
            || !sparkVersion.startsWith("3.") && conf.getBoolean("spark.ssl.rpc.enabled", false);
    }
}
