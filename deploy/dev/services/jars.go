package services

import (
	"context"

	"github.com/pegasuskv/pegasus/internal/testenv/jars"
)

// CacheVariable overrides the folder of CacheDir.
const CacheVariable = jars.CacheVariable

// CacheDir is where jars are kept between runs: $PEGASUS_SERVICES_CACHE, else pegasus-services in the user's cache folder. It can be
// deleted whenever no service runs.
func CacheDir() (string, error) { return jars.CacheDir() }

// Fetch brings the jars that many tests need into the cache, so that later starts need no network.
func Fetch(ctx context.Context) error {
	for _, set := range []jars.Set{jars.Kafka, jars.Hadoop, jars.MiniKDC, jars.RocksDB, jars.ApacheRocksDB} {
		if _, err := set.Fetch(ctx); err != nil {
			return err
		}
	}
	return nil
}

// RocksDB runs a Java program, one source file, with RocksDB's own library on its class path, and returns what it printed.
func RocksDB(ctx context.Context, source string, args ...string) (string, error) {
	return jars.RocksDB.Run(ctx, source, args...)
}
