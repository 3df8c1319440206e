//go:build release

package s3_test

import (
	"context"
	"flag"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

var (
	tableMiB = flag.Int("s3.mib", 1024, "size of the benchmarks' table")
	idleFor  = flag.Duration("s3.idle", 10*time.Minute, "how long BenchmarkRequests watches an idle cluster")
)

// fill bulk loads incompressible rows of 3 KiB into the table users.
func fill(b *testing.B, c *rig.Cluster, replicas int) {
	dir := b.TempDir()
	c.Pegasus("table", "create", "users", "--partitions", "8", "--replicas", fmt.Sprint(replicas))
	from, to := io.Pipe()
	go func() {
		for i := range *tableMiB << 20 / 3072 {
			fmt.Fprintf(to, "user%d,%x\n", i, blobtest.Pattern(uint64(i), 1536))
		}
		to.Close()
	}()
	build := c.Command(b.Context(), "bulkload", "build", "--input", "-", "--format", "csv", "--table", "users", "--to", "file://"+dir+"/set")
	build.Stdin = io.MultiReader(strings.NewReader("hash_key,value\n"), from)
	if out, err := build.CombinedOutput(); err != nil {
		b.Fatalf("%v: %s", err, out)
	}
	c.Pegasus("bulkload", "start", "file://"+dir+"/set", "--table", "users", "--wait")
	testenv.Must(b, os.RemoveAll(dir+"/set"))
}

func timed(work func()) float64 {
	syscall.Sync()
	began := time.Now()
	work()
	return time.Since(began).Seconds()
}

// plainCopy moves each object of a folder with one request of the SDK, four at a time.
func plainCopy(b *testing.B, api *s3.Client, prefix string, move func(ctx context.Context, key, name string) error) (mib float64) {
	list, err := api.ListObjectsV2(b.Context(), &s3.ListObjectsV2Input{Bucket: new(services.S3Bucket), Prefix: &prefix})
	testenv.Must(b, err)
	g, ctx := errgroup.WithContext(b.Context())
	g.SetLimit(4)
	for _, object := range list.Contents {
		mib += float64(*object.Size) / (1 << 20)
		g.Go(func() error { return move(ctx, *object.Key, filepath.Base(*object.Key)) })
	}
	testenv.Must(b, g.Wait())
	return mib
}

// BenchmarkSpeed alternates a backup and a restore of one replica with plain copies of the same files.
func BenchmarkSpeed(b *testing.B) {
	s := newStorage(b, false)
	c := rig.Start(b, 1, s.settings())
	fill(b, c, 1)
	api, bucket, dir := s.Client(), new(services.S3Bucket), b.TempDir()
	get := func(ctx context.Context, key, name string) error {
		out, err := api.GetObject(ctx, &s3.GetObjectInput{Bucket: bucket, Key: &key})
		if err != nil {
			return err
		}
		defer out.Body.Close()
		f, err := os.Create(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		defer f.Close()
		if _, err := io.Copy(f, out.Body); err != nil {
			return err
		}
		return f.Sync()
	}
	put := func(ctx context.Context, key, name string) error {
		f, err := os.Open(filepath.Join(dir, name))
		if err != nil {
			return err
		}
		defer f.Close()
		_, err = api.PutObject(ctx, &s3.PutObjectInput{Bucket: bucket, Key: new("plain/" + key), Body: f})
		return err
	}
	var backups, restores []float64
	for round := 0; b.Loop(); round++ {
		url, prefix, mib := fmt.Sprint(root, "/", round), fmt.Sprint("east/", round, "/objects/"), 0.0
		backup := timed(func() { c.Pegasus("backup", "create", "--tables", "users", "--to", url, "--wait") })
		download := timed(func() { mib = plainCopy(b, api, prefix, get) })
		restore := timed(func() {
			c.Pegasus("restore", "start", "--table", fmt.Sprint("r", round), "--source", "users", "--from", url, "--wait")
		})
		upload := timed(func() { plainCopy(b, api, prefix, put) })
		b.Logf("%.0f MiB; MiB/s: backup %.0f, upload %.0f, restore %.0f, download %.0f", mib, mib/backup, mib/upload, mib/restore, mib/download)
		backups, restores = append(backups, upload/backup), append(restores, download/restore)
	}
	b.ReportMetric(slices.Sorted(slices.Values(backups))[len(backups)/2], "backup/plain")
	b.ReportMetric(slices.Sorted(slices.Values(restores))[len(restores)/2], "restore/plain")
}

// BenchmarkRequests counts the requests of three nodes.
func BenchmarkRequests(b *testing.B) {
	s := newStorage(b, true)
	c := rig.Start(b, 3, s.settings())
	fill(b, c, 3)
	count := func(what string, args ...string) {
		c.Pegasus(args...)
		b.Logf("%s: %v", what, s.proxy.Take())
	}
	count("first backup", "backup", "create", "--cluster", "--to", root, "--wait")
	count("unchanged backup", "backup", "create", "--cluster", "--to", root, "--wait")
	count("restore", "restore", "start", "--table", "restored", "--source", "users", "--from", root, "--wait")
	c.Pegasus("archive", "start", "users", "--to", root)
	c.Pegasus("backup", "create", "--tables", "users", "--to", root, "--wait")
	for _, phase := range []string{"idle, with an archive", "and with an objective"} {
		s.proxy.Take()
		time.Sleep(*idleFor)
		b.Logf("%s, in %v: %v", phase, *idleFor, s.proxy.Take())
		c.Pegasus("table", "env", "set", "users", "recovery_point_objective=15m")
	}
}
