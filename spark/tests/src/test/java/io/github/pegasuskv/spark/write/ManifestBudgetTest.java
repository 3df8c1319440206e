package io.github.pegasuskv.spark.write;

import static org.junit.jupiter.api.Assertions.assertThrows;
import static org.junit.jupiter.api.Assertions.assertTrue;

import java.io.IOException;
import org.junit.jupiter.api.Test;

class ManifestBudgetTest {
    private static SetManifest.File file(int keyBytes) {
        SetManifest.File file = new SetManifest.File();
        file.name = "data/00000/000001.sst";
        file.sha256 = "0".repeat(64);
        file.firstKey = "00".repeat(keyBytes);
        file.lastKey = file.firstKey;
        return file;
    }

    @Test
    void manifestHolds100TB() throws IOException {
        int partitions = 4096;
        ManifestBudget budget = new ManifestBudget(partitions);
        SetManifest set = new SetManifest();
        set.partitions.add(new SetManifest.Partition(0));
        for (long left = 100_000_000_000_000L / partitions; left > 0; ) {
            SetManifest.File file = file(64);
            file.bytes = budget.tableBytes();
            budget.charge(file);
            set.partitions.get(0).files.add(file);
            left -= file.bytes;
        }
        assertTrue(set.encode().length < SetManifest.MAX_BYTES / partitions);
    }

    @Test
    void fullManifestFailsTheTask() {
        ManifestBudget budget = new ManifestBudget(1);
        SetManifest.File file = file(SetManifest.MAX_BYTES / 8);
        budget.charge(file);
        assertThrows(IllegalArgumentException.class, () -> budget.charge(file));
    }
}
