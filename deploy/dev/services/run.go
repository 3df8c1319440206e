package services

import (
	"context"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// startLimit bounds a start within a test: a first one also fetches the jars.
const startLimit = 5 * time.Minute

// RunKafka starts a Kafka for one test; it is gone when the test ends. opts.Dir is chosen if empty. Of a test that fails the ends of
// the logs are shown.
func RunKafka(tb testing.TB, opts KafkaOptions) *Kafka {
	tb.Helper()
	testenv.Slow(tb)
	if opts.Dir == "" {
		opts.Dir = tb.TempDir()
	}
	ctx, cancel := context.WithTimeout(tb.Context(), startLimit)
	defer cancel()
	k, err := StartKafka(ctx, opts)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { closeDaemons(tb, k.Close, k.Brokers) })
	return k
}

// RunHDFS starts an HDFS for one test; it is gone when the test ends. opts.Dir is chosen if empty. Of a test that fails the ends of
// the logs are shown.
func RunHDFS(tb testing.TB, opts HDFSOptions) *HDFS {
	tb.Helper()
	testenv.Slow(tb)
	if opts.Dir == "" {
		opts.Dir = tb.TempDir()
	}
	ctx, cancel := context.WithTimeout(tb.Context(), startLimit)
	defer cancel()
	h, err := StartHDFS(ctx, opts)
	if err != nil {
		tb.Fatal(err)
	}
	tb.Cleanup(func() { closeDaemons(tb, h.Close, h.daemons()) })
	return h
}

func closeDaemons(tb testing.TB, end func() error, daemons []*Daemon) {
	if err := end(); err != nil {
		tb.Error(err)
	}
	if !tb.Failed() {
		return
	}
	for _, d := range daemons {
		tb.Logf("end of the log of %s:\n%s", d.Name, d.Tail(3000))
	}
}

// MainHDFS starts an HDFS that all tests of a package share, for use in TestMain: the caller calls end after the tests have run.
func MainHDFS(opts HDFSOptions) (h *HDFS, end func(), err error) {
	dir, err := os.MkdirTemp("", "hdfs-")
	if err != nil {
		return nil, nil, err
	}
	remove := func() { os.RemoveAll(dir) }
	opts.Dir = filepath.Join(dir, "hdfs")
	ctx, cancel := context.WithTimeout(context.Background(), startLimit)
	defer cancel()
	if h, err = StartHDFS(ctx, opts); err != nil {
		remove()
		return nil, nil, err
	}
	return h, func() { _ = h.Close(); remove() }, nil
}
