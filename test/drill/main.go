// Drill rehearses the loss of a site, with real pegasus processes at their default settings and real
// Kafka, Spark, and HDFS or S3. Clients write throughout, and an oracle checks every row against what
// they were told. It reports the duration of each step and the peak memory of each process.
//
// Unless -secure=false is given, everything is authenticated and encrypted, each client has only the
// roles that it needs, and certificates and tokens are rotated under load.
//
// Run it with `make drill`; docs/testing.md describes the steps.
package main

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"time"

	"github.com/pegasuskv/pegasus/core/bytesize"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

type options struct {
	binary, sparkPOM, dir string
	storage               string // a key of storages
	size                  bytesize.Size
	partitions            int
	stall                 time.Duration
	secure                bool
}

func main() { harness.Main(runMain) }

func runMain(ctx context.Context, _ []string, stdout, stderr io.Writer) int {
	o := options{size: 1 << 30}
	flag.StringVar(&o.binary, "pegasus", "bin/pegasus", "the pegasus `binary`")
	flag.StringVar(&o.sparkPOM, "spark", "spark/pom.xml", "the Maven `project` of the Spark connector")
	flag.StringVar(&o.dir, "dir", os.TempDir(), "`directory` with free space for five times the size")
	flag.Func("size", "`bytes` to load (default 1GiB)", func(s string) error { return o.size.UnmarshalText([]byte(s)) })
	flag.StringVar(&o.storage, "storage", "hdfs", "`kind` of storage for the dataset and the backups: hdfs, or s3 on MinIO")
	flag.IntVar(&o.partitions, "partitions", 16, "partitions of the table")
	flag.DurationVar(&o.stall, "stall", 15*time.Minute, "fail a step that makes no progress for this long")
	flag.BoolVar(&o.secure, "secure", true, "secure both sites, Kafka and HDFS, and rotate credentials under load")
	flag.Parse()
	if flag.NArg() > 0 || o.size < valueBytes || o.stall <= 0 || storages[o.storage] == nil {
		fmt.Fprintln(stderr, "drill: want no arguments, a -size of at least 4KiB, a positive -stall, and hdfs or s3 as -storage")
		return 2
	}
	if err := runInTempDir(ctx, o, stdout); err != nil {
		fmt.Fprintln(stderr, "drill:", err)
		return 1
	}
	return 0
}

func runInTempDir(ctx context.Context, o options, out io.Writer) error {
	parent, err := filepath.Abs(o.dir)
	if err != nil {
		return err
	}
	if o.dir, err = os.MkdirTemp(parent, "pegasus-drill-"); err != nil {
		return err
	}
	if err := run(ctx, o, out); err != nil {
		return fmt.Errorf("%w\nlogs and data are kept in %s: remove it when you are done", err, o.dir)
	}
	return os.RemoveAll(o.dir)
}
