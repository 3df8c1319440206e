package io.github.pegasuskv.spark.cluster;

import java.io.IOException;
import java.nio.file.FileAlreadyExistsException;
import java.nio.file.Files;
import java.nio.file.Path;
import java.nio.file.StandardOpenOption;
import java.util.concurrent.locks.LockSupport;

/** Lets the test kill an executor at a chosen point of a task. */
final class Victim {
    private Victim() {}

    /** The first caller in the cluster writes its process ID to the file and waits to be killed. Others return. */
    static void offer(String file) throws IOException {
        try {
            Files.writeString(Path.of(file), ProcessHandle.current().pid() + "\n", StandardOpenOption.CREATE_NEW);
        } catch (FileAlreadyExistsException e) {
            return;
        }
        while (true) {
            LockSupport.park();
        }
    }
}
