import java.net.URL;
import java.net.URLClassLoader;
import java.nio.charset.StandardCharsets;
import java.nio.file.Paths;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;
import org.apache.hadoop.hdfs.HdfsConfiguration;

/** Prints what Hadoop makes of a configuration directory: properties, and the files at URLs. */
public final class ReadConf {
    private ReadConf() {}

    public static void main(String[] args) throws Exception {
        Configuration conf = new HdfsConfiguration();
        URL dir = Paths.get(args[0]).toUri().toURL();
        // Put the directory first on the class path, as Hadoop's scripts do.
        conf.setClassLoader(new URLClassLoader(new URL[] {dir}, Configuration.class.getClassLoader()) {
            @Override
            public URL getResource(String name) {
                URL own = findResource(name);
                return own != null ? own : super.getResource(name);
            }
        });
        conf.reloadConfiguration();
        for (int i = 1; i < args.length; i++) {
            String value = args[i].contains("://") ? read(new Path(args[i]), conf) : conf.getTrimmed(args[i], "");
            System.out.println("\n" + args[i] + "=" + value);
        }
    }

    private static String read(Path file, Configuration conf) throws Exception {
        try (var in = file.getFileSystem(conf).open(file)) {
            return new String(in.readAllBytes(), StandardCharsets.UTF_8);
        }
    }
}
