package services

import (
	"context"
	"os/exec"
)

// RocksDB runs a Java program, one source file, with RocksDB's own library on its class path, and returns what it printed.
func RocksDB(ctx context.Context, source string, args ...string) (string, error) {
	return rocksdbJars.run(ctx, source, args)
}

// ApacheRocksDB is RocksDB with release 6.6.4, which Apache Pegasus 2.5.0 uses.
func ApacheRocksDB(ctx context.Context, source string, args ...string) (string, error) {
	return apacheJars.run(ctx, source, args)
}

func (s jarSet) run(ctx context.Context, source string, args []string) (string, error) {
	java, jars, err := s.withJava(ctx)
	if err != nil {
		return "", err
	}
	return output(exec.CommandContext(ctx, java, append([]string{"-XX:TieredStopAtLevel=1", "-cp", jars.classPath(), source}, args...)...))
}
