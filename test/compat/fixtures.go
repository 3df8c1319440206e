package main

import (
	"archive/zip"
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// recorder has a release write the fixtures. After an error its steps do nothing.
type recorder struct {
	ctx          context.Context
	dir, scratch string // dir becomes the zip file
	broker       string
	east, west   *harness.Cluster
	round        int
	contents     contents
	err          error
}

func recordFixtures(ctx context.Context, binary, file string, version int) error {
	scratch, err := os.MkdirTemp("", "pegasus-fixtures-")
	if err != nil {
		return err
	}
	defer os.RemoveAll(scratch)
	k, err := embedded.Start(embedded.Options{})
	if err != nil {
		return err
	}
	defer k.Close()
	r := &recorder{ctx: ctx, dir: filepath.Join(scratch, "fixtures"), scratch: scratch, broker: k.Addresses[0]}
	if r.east, err = harness.OneNode(binary, scratch, siteName, siteID); err != nil {
		return err
	}
	defer r.east.Kill()
	if r.west, err = harness.OneNode(binary, scratch, "west", siteID+1); err != nil {
		return err
	}
	defer r.west.Kill()
	r.play(version)
	r.do(func() error { return r.pack(file) })
	return r.err
}

// play is the life of the recorded cluster, with the features of a cluster version.
func (r *recorder) play(version int) {
	r.link()
	r.load(filepath.Join(r.dir, setDir), "loaded")
	r.contents.Set = r.scan()
	r.write()
	r.contents.Streamed = r.scan()
	r.awaitSent("link")
	for p := range partitions {
		r.do(func() error {
			return eachMessage(r.ctx, r.broker, topic, p, func(m kafka.Message) {
				r.contents.Messages[p] = append(r.contents.Messages[p], m.Value)
				r.contents.Headers[p] = append(r.contents.Headers[p], m.Headers)
			})
		})
	}
	// A node that opens the data directory later must not dial the addresses of this run.
	r.run("link", "rm", table, "--yes")
	r.west.Kill()
	r.run("link", "forget", r.west.Name, "--yes")

	r.contents.Folders = map[string]folder{plainDir: r.backUp(plainDir)}
	if version >= 2 {
		r.playVersion2()
	}
	key := filepath.Join(r.dir, keyFile)
	r.run("backup", "key", key)
	r.east.Kill()
	r.do(func() error { return r.east.Start(r.ctx, "--backup.key_file="+key) })
	r.contents.Folders[encryptedDir] = r.backUp(encryptedDir)

	r.write() // these rows are only in the raft log when the node is killed
	r.contents.DataDir = r.scan()
	r.east.Kill()
	if version >= 3 {
		r.playVersion3()
	}
	if version >= 4 {
		r.playVersion4()
	}
}

func (r *recorder) do(step func() error) {
	if r.err == nil {
		r.err = step()
	}
}

func (r *recorder) run(args ...string) {
	r.do(func() error { return r.east.Run(r.ctx, nil, args...) })
}

func (r *recorder) scan() rows { return r.scanTable(table) }

func (r *recorder) scanTable(name string) rows { return r.scanAt(r.east, name) }

func (r *recorder) scanAt(s *harness.Cluster, name string) (found rows) {
	r.do(func() (err error) {
		found, err = scan(r.ctx, s, name)
		return err
	})
	return found
}

func (r *recorder) link() {
	for _, s := range []*harness.Cluster{r.east, r.west} {
		r.do(func() error { return s.Start(r.ctx) })
		r.do(func() error {
			return s.Run(r.ctx, nil, "table", "create", table, "--partitions", fmt.Sprint(partitions))
		})
	}
	file := filepath.Join(r.scratch, "links.yaml")
	r.do(func() error { return harness.BothWays(table, r.broker, r.east, r.west).Write(file) })
	r.run("link", "apply", "-f", file, "--all")
	r.awaitSent("link")
}

// load builds a set in dir and loads it.
func (r *recorder) load(dir, sortKey string) {
	csv := fmt.Appendf(nil, "hash_key,sort_key,value,expires_at\nexpiring,%s,value,2080-01-01T00:00:00Z\n", sortKey)
	for i := range 50 {
		csv = fmt.Appendf(csv, "user%d,%s,value %[1]d,\n", i, sortKey)
	}
	input := filepath.Join(r.scratch, "rows.csv")
	r.do(func() error { return os.WriteFile(input, csv, 0o644) })
	r.run("bulkload", "build", "--input", input, "--table", table, "--to", "file://"+dir)
	r.run("bulkload", "start", "file://"+dir, "--table", table, "--wait")
}

// write makes one write of each kind.
func (r *recorder) write() {
	r.round++
	user, next := fmt.Appendf(nil, "user%d", r.round), fmt.Appendf(nil, "user%d", r.round+20)
	r.do(func() error {
		return r.east.WithTable(r.ctx, table, func(t *client.Table) error {
			_, err := t.Incr(r.ctx, []byte("counter"), nil, 1)
			return errors.Join(err,
				t.Delete(r.ctx, user, []byte("loaded")),
				t.Set(r.ctx, next, []byte("loaded"), []byte("overwritten")),
				t.Set(r.ctx, user, []byte("expiring"), user, client.WithTTL(40*365*24*time.Hour)),
				t.Set(r.ctx, nil, user, []byte("no hash key")),
				t.MultiSet(r.ctx, user, []client.KeyValue{
					{SortKey: []byte("empty")},
					{SortKey: []byte{0, 0xff}, Value: bytes.Repeat([]byte{0xff, 0}, 20_000)},
				}))
		})
	})
}

// backUp fills a folder with a backup, and with a log archive of writes and a bulk load.
func (r *recorder) backUp(name string) (f folder) {
	url := "file://" + filepath.Join(r.dir, name)
	r.run("archive", "start", table, "--to", url)
	r.awaitSent("archive")
	r.run("backup", "create", "--cluster", "--to", url, "--wait")
	f.Backup = r.scan()
	r.write()
	r.load(filepath.Join(r.scratch, name), name)
	f.Archived, f.At = r.scan(), time.Now().UTC()
	r.write()
	r.awaitSent("archive")
	r.run("archive", "stop", table, "--to", url)
	return f
}

// awaitSent waits until the "link" or the "archive" has all writes so far.
func (r *recorder) awaitSent(command string) {
	var status [1]struct{ Out struct{ Reached time.Time } }
	for now := time.Now(); r.err == nil && !status[0].Out.Reached.After(now); time.Sleep(200 * time.Millisecond) {
		r.err = r.east.Status(r.ctx, &status, command, "status")
	}
}

func (r *recorder) pack(file string) error {
	text, err := json.MarshalIndent(r.contents, "", " ")
	if err != nil {
		return err
	}
	var data bytes.Buffer
	w := zip.NewWriter(&data)
	err = errors.Join(
		os.WriteFile(filepath.Join(r.dir, contentsFile), text, 0o644),
		os.Rename(r.east.Nodes[0].DataDir, filepath.Join(r.dir, siteName)),
		w.AddFS(os.DirFS(r.dir)), w.Close())
	if err != nil {
		return err
	}
	return os.WriteFile(file, data.Bytes(), 0o644)
}
