import com.fasterxml.jackson.databind.ObjectMapper;
import java.io.FileOutputStream;
import java.io.IOException;
import java.io.OutputStream;
import java.io.UncheckedIOException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.util.Iterator;
import java.util.LinkedHashMap;
import java.util.Map;
import java.util.concurrent.CompletionService;
import java.util.concurrent.ExecutorCompletionService;
import java.util.concurrent.Executors;
import org.apache.flink.table.api.EnvironmentSettings;
import org.apache.flink.table.api.TableEnvironment;
import org.apache.flink.table.api.TableResult;
import org.apache.flink.types.Row;
import org.apache.flink.types.RowKind;

/**
 * Runs a script of Flink SQL until it is killed, or a query ends or fails.
 *
 * <p>Usage: {@code RunSql SCRIPT DIR}. The changelog of the Nth query goes to DIR/queryN.jsonl.
 */
public final class RunSql {
  private static final ObjectMapper JSON = new ObjectMapper();

  private RunSql() {}

  public static void main(String[] args) {
    try {
      run(Path.of(args[0]), Path.of(args[1]));
    } catch (Exception e) {
      e.printStackTrace();
    }
    System.exit(1); // Flink's threads would keep the process alive
  }

  private static void run(Path script, Path dir) throws Exception {
    TableEnvironment flink = TableEnvironment.create(EnvironmentSettings.inStreamingMode());
    flink.getConfig().set("parallelism.default", "2");
    flink.getConfig().set("rest.bind-address", "127.0.0.1");
    CompletionService<Void> queries = new ExecutorCompletionService<>(Executors.newCachedThreadPool());
    int count = 0;
    for (String statement : Files.readString(script).strip().split(";")) {
      TableResult result = flink.executeSql(statement);
      if (result.getJobClient().isPresent()) {
        Path file = dir.resolve("query" + count++ + ".jsonl");
        queries.submit(() -> write(result.collect(), file), null);
      }
    }
    queries.take().get();
  }

  private static void write(Iterator<Row> changes, Path file) {
    try (OutputStream out = new FileOutputStream(file.toFile())) {
      while (changes.hasNext()) {
        Row row = changes.next();
        Map<String, Object> line = new LinkedHashMap<>();
        line.put("adds", row.getKind() == RowKind.INSERT || row.getKind() == RowKind.UPDATE_AFTER);
        for (String name : row.getFieldNames(true)) {
          line.put(name, row.getField(name));
        }
        out.write(JSON.writeValueAsBytes(line));
        out.write('\n');
      }
    } catch (IOException e) {
      throw new UncheckedIOException(e);
    }
  }
}
