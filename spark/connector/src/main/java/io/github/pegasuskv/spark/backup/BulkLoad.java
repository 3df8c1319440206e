package io.github.pegasuskv.spark.backup;

import com.fasterxml.jackson.databind.DeserializationFeature;
import com.fasterxml.jackson.databind.ObjectMapper;
import com.fasterxml.jackson.databind.PropertyNamingStrategies;
import com.fasterxml.jackson.databind.json.JsonMapper;
import io.github.pegasuskv.spark.format.LogRecord;
import io.github.pegasuskv.spark.format.Place;
import io.github.pegasuskv.spark.format.Seal;
import io.github.pegasuskv.spark.format.Values;
import java.io.FileNotFoundException;
import java.io.IOException;
import java.io.InputStream;
import java.util.List;
import org.apache.hadoop.conf.Configuration;
import org.apache.hadoop.fs.Path;

/** A bulk load that a partition has taken in, as its record in a log archive says. Fields are named as in the JSON. */
final class BulkLoad {
    private static final ObjectMapper JSON = JsonMapper.builder().propertyNamingStrategy(PropertyNamingStrategies.SNAKE_CASE)
        .disable(DeserializationFeature.FAIL_ON_UNKNOWN_PROPERTIES).build();

    public String id;
    public long timetag; // of all rows
    public long atMicros; // stamp of the entry
    public List<Loaded> files = List.of();

    Place place;

    /** A table of rows. */
    static final class Loaded {
        public String xxh64;
        public long bytes;
    }

    /** What keeps the files of a load in the folder. */
    static final class Kept {
        public int format;
        public List<Manifest.File> files;
    }

    static BulkLoad of(LogRecord record) throws IOException {
        BulkLoad load = JSON.readValue(record.load(), BulkLoad.class);
        load.place = record.place;
        if (load.id == null || load.timetag == 0 || load.atMicros == 0) {
            throw new IOException("record " + record.place + " of a bulk load lacks its id, timetag or stamp");
        }
        return load;
    }

    /** Where the files are, in the order of the record. */
    List<Manifest.File> stored(String root, int table, int partition, Configuration conf) throws IOException {
        Path path = new Path(root, "kept/archive/" + table + "/" + Backups.timeText(Values.instant(atMicros)) + "-p" + partition + "-e"
            + place.epoch + "-i" + place.index + ".json");
        Kept kept;
        try (InputStream in = path.getFileSystem(conf).open(path)) {
            byte[] data = in.readAllBytes();
            Seal.check(data);
            kept = JSON.readValue(data, Kept.class);
        } catch (FileNotFoundException e) { // it is no segment that was merged
            throw new IOException(path + " is missing, and so are the rows of load " + id + ": the log archive is damaged");
        }
        boolean same = kept.format == 1 && kept.files != null && kept.files.size() == files.size();
        for (int i = 0; same && i < files.size(); i++) {
            same = files.get(i).xxh64.equals(kept.files.get(i).xxh64);
        }
        if (!same) {
            throw new IOException(path + " lists different files than load " + id + ": the log archive is damaged");
        }
        return kept.files;
    }
}
