package main

import (
	"context"
	_ "embed"
	"errors"
	"fmt"
	"hash/crc32"
	"io"
	"log"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"

	"github.com/gocql/gocql"

	"github.com/pegasuskv/pegasus/core/bench"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

var (
	//go:embed cassandra.pom.xml
	cassandraPOM []byte
	//go:embed cassandra.yaml.tmpl
	cassandraSettings string
)

const cassandraLogging = `<configuration>
  <appender name="out" class="ch.qos.logback.core.ConsoleAppender"><encoder><pattern>%d %p %m%n</pattern></encoder></appender>
  <root level="INFO"><appender-ref ref="out"/></root>
</configuration>`

// cassandraOpens are the packages of java.base that Cassandra reaches by reflection.
const cassandraOpens = `java.io java.lang java.lang.module java.lang.ref java.lang.reflect java.math java.net java.nio java.util
	java.util.concurrent java.util.concurrent.atomic jdk.internal.loader jdk.internal.math jdk.internal.misc
	jdk.internal.module jdk.internal.ref jdk.internal.reflect jdk.internal.util sun.nio.ch`

// cassandraStore is one Cassandra node, and a bench.Driver for its table.
type cassandraStore struct {
	ctx     context.Context
	node    *process
	session *gocql.Session
	rows    int64
	cleanups
}

// openCassandra starts a Cassandra and fills it. The caller closes it.
func (r *runner) openCassandra(at ycsbSetUp) (_ ycsbStore, err error) {
	c := &cassandraStore{ctx: r.ctx, rows: at.rows}
	defer c.closeOnError(&err)
	c.onClose(func() error { return os.RemoveAll(at.dir) })
	args, err := r.configureCassandra(at)
	if err != nil {
		return nil, err
	}
	cluster := gocql.NewCluster("127.0.0.1")
	cluster.Port = r.port + portCassandra
	cluster.ProtoVersion = 4
	cluster.NumConns = 1
	cluster.Consistency = gocql.One
	cluster.Timeout, cluster.Logger = stallTimeout, log.New(io.Discard, "", 0)
	cluster.WriteCoalesceWaitTime = 0 // the default delays every request
	c.node = &process{
		Process: &harness.Process{}, name: "Cassandra", log: filepath.Join(at.dir, "log"), args: at.limit.command(args...),
		ready: func(context.Context) (err error) {
			c.session, err = cluster.CreateSession()
			return err
		},
	}
	c.onClose(func() error { c.node.Kill(); return nil })
	if err := serve(r.ctx, c.node); err != nil {
		return nil, err
	}
	c.onClose(func() error { c.session.Close(); return nil })
	return c, errors.Join(c.fill(), c.node.Ended())
}

// configureCassandra writes the settings, and returns the command line of the node.
func (r *runner) configureCassandra(at ycsbSetUp) ([]string, error) {
	jars, err := fetchCassandra(r.ctx)
	if err != nil {
		return nil, err
	}
	// Cassandra advises a read-ahead of 4 KiB on SSDs. That of the machine's disk is left alone, so
	// there Cassandra maps no files: each page fault would read a whole read-ahead window.
	access := "standard"
	if r.env.slow != nil {
		access = "mmap_index_only"
		if err := setKernelValue(r.env.slow.queue, "read_ahead_kb", 4); err != nil {
			return nil, err
		}
	}
	settings := fmt.Appendf(nil, cassandraSettings, r.port+portCassandra, r.port+portCassandra+1, r.ycsb.clients, access)
	if err := errors.Join(emptyDir(at.dir), os.WriteFile(filepath.Join(at.dir, "cassandra.yaml"), settings, 0o644),
		os.WriteFile(filepath.Join(at.dir, "logback.xml"), []byte(cassandraLogging), 0o644)); err != nil {
		return nil, err
	}
	java, err := harness.Java17()
	if err != nil {
		return nil, err
	}
	heap := at.heapBytes * 3 / 4 // its memtables are outside the heap
	args := []string{
		"env", "MALLOC_ARENA_MAX=4", java, fmt.Sprint("-Xms", heap), fmt.Sprint("-Xmx", heap),
		"-XX:+UseG1GC", "-XX:MaxGCPauseMillis=50", "-XX:+PerfDisableSharedMem",
		"-javaagent:" + filepath.Join(jars, "jamm-0.4.0.jar"), "-Djava.net.preferIPv4Stack=true", "-Dio.netty.tryReflectionSetAccessible=true",
		"-Dcassandra-foreground=yes", "-Dcassandra.storagedir=" + at.dir, "-Dcassandra.skip_wait_for_gossip_to_settle=0",
		"--add-opens=jdk.management/com.sun.management.internal=ALL-UNNAMED",
	}
	for name := range strings.FieldsSeq(cassandraOpens) {
		args = append(args, "--add-opens=java.base/"+name+"=ALL-UNNAMED")
	}
	return append(args, "-cp", at.dir+":"+filepath.Join(jars, "*"), "org.apache.cassandra.service.CassandraDaemon"), nil
}

// fetchCassandra returns the folder of its jars, which Maven downloads once.
func fetchCassandra(ctx context.Context) (string, error) {
	cache, err := services.CacheDir()
	if err != nil {
		return "", err
	}
	jars := filepath.Join(cache, fmt.Sprintf("cassandra-%08x", crc32.ChecksumIEEE(cassandraPOM)))
	return jars, createOnce(jars, func(dir string) error {
		pom := filepath.Join(dir, "pom.xml")
		if err := os.WriteFile(pom, cassandraPOM, 0o644); err != nil {
			return err
		}
		_, _, err := tool(ctx, "mvn", "-q", "-B", "-ntp", "--strict-checksums", "-f", pom,
			"org.apache.maven.plugins:maven-dependency-plugin:3.8.1:copy-dependencies", "-DincludeScope=runtime", "-DoutputDirectory="+dir)
		return err
	})
}

const cassandraInsert = "INSERT INTO ycsb.rows (k, v) VALUES (?, ?)"

// fill creates the table, writes its rows without the commit log, and waits for compactions.
func (c *cassandraStore) fill() error {
	execute := func(statement string) error { return c.session.Query(statement).WithContext(c.ctx).Exec() }
	if err := execute(`CREATE KEYSPACE ycsb WITH replication = {'class': 'SimpleStrategy', 'replication_factor': 1} AND durable_writes = false`); err != nil {
		return err
	}
	if err := execute(`CREATE TABLE ycsb.rows (k blob PRIMARY KEY, v blob) WITH compaction = {'class': 'UnifiedCompactionStrategy'}
		AND compression = {'class': 'LZ4Compressor', 'chunk_length_in_kb': 4}`); err != nil {
		return err
	}
	const perBatch = 32
	var taken atomic.Uint64
	insert := operation(func(ctx context.Context) error {
		batch := c.session.NewBatch(gocql.UnloggedBatch).WithContext(ctx)
		for range perBatch {
			batch.Query(cassandraInsert, datasetKey(taken.Add(1)-1), randomValue(datasetValueBytes))
		}
		return c.session.ExecuteBatch(batch)
	})
	if err := insert.repeat(c.ctx, 8, (c.rows+perBatch-1)/perBatch); err != nil {
		return err
	}
	if _, err := settle(c.ctx, c.server()); err != nil {
		return err
	}
	return execute("ALTER KEYSPACE ycsb WITH durable_writes = true")
}

func (c *cassandraStore) Do(ctx context.Context, op *bench.Op) (int, error) {
	if op.Kind == bench.Write {
		return 1, c.session.Query(cassandraInsert, op.HashKey, op.Values[0]).WithContext(ctx).Exec()
	}
	var value []byte
	return 1, c.session.Query("SELECT v FROM ycsb.rows WHERE k = ?", op.HashKey).WithContext(ctx).Scan(&value)
}

func (c *cassandraStore) ErrorKind(err error) string { return errorKind(err) }

func (c *cassandraStore) run(o bench.Options) (*Measure, error) {
	m, err := runZipfian(c.ctx, &scattered{Driver: c, zipfRows: uint64(c.rows)}, o)
	return m, errors.Join(err, c.node.Ended())
}

func (c *cassandraStore) server() int { return c.node.Pid() }
