package io.github.pegasuskv.spark.backup;

import org.apache.hadoop.conf.Configuration;

/** Translates the storage URLs of Pegasus into Hadoop's. */
public final class StorageUrls {
    private static final String S3 = "s3://";
    private static final String S3A = "s3a://";
    private static final String S3A_CLASS = "org.apache.hadoop.fs.s3a.S3AFileSystem";

    private StorageUrls() {
    }

    /** Replaces s3:// by s3a://, unless the cluster has a file system of that name, as Amazon EMR has. */
    public static String forHadoop(String url, Configuration conf) {
        if (url == null) {
            return null;
        }
        String mapped = url.startsWith(S3) && conf.get("fs.s3.impl") == null ? S3A + url.substring(S3.length()) : url;
        if (mapped.startsWith(S3A) && conf.getClassByNameOrNull(conf.get("fs.s3a.impl", S3A_CLASS)) == null) {
            throw new IllegalArgumentException("Spark has no connector for S3: add org.apache.hadoop:hadoop-aws, in the version of its "
                + "Hadoop, with --packages");
        }
        return mapped;
    }
}
