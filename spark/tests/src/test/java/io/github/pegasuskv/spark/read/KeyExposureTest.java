package io.github.pegasuskv.spark.read;

import static org.junit.jupiter.api.Assertions.assertFalse;
import static org.junit.jupiter.api.Assertions.assertTrue;

import org.apache.spark.SparkConf;
import org.junit.jupiter.api.Test;

/** Which settings protect a key. The cluster test sees the warning itself. */
class KeyExposureTest {
    private static boolean isEncrypted(String version, String... enabled) {
        SparkConf conf = new SparkConf(false);
        for (String setting : enabled) {
            conf.set(setting, "true");
        }
        return KeyExposure.isEncrypted(conf, version);
    }

    @Test
    void onlyEffectiveSettingsCount() {
        assertTrue(isEncrypted("3.5.9", "spark.authenticate", "spark.network.crypto.enabled"));
        assertTrue(isEncrypted("3.5.9", "spark.authenticate", "spark.authenticate.enableSaslEncryption"));
        assertTrue(isEncrypted("4.2.0", "spark.ssl.rpc.enabled"));
        assertFalse(isEncrypted("3.5.9", "spark.ssl.rpc.enabled"));
        assertFalse(isEncrypted("4.2.0", "spark.authenticate", "spark.ssl.enabled"));
        assertFalse(isEncrypted("4.2.0", "spark.network.crypto.enabled"));
    }
}
