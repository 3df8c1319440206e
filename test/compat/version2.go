package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"path/filepath"
	"slices"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// The fixtures of cluster version 2: a table that is split under a feed and a log archive, and a grant.
const (
	splitTable = "events"
	feedName   = "changes"
	grantee    = "shop"

	splitDir   = "split"   // a backup from before the split, and an archive of format 3 or later
	foreignDir = "foreign" // a backup with foreign rows, of format 2 or later
	grantsDir  = "grants"  // a backup with grants, of format 3 or later
)

// version2 is what the release served of splitTable.
type version2 struct {
	Partitions      int // after the split
	Split           folder
	Foreign, Latest rows     // Latest is in grantsDir, in the feed and in the data directory
	Feed            [][]byte // the values in the feed's topic
}

func (r *recorder) playVersion2() {
	v, url := &version2{Partitions: partitions}, "file://"+filepath.Join(r.dir, splitDir)
	r.contents.Version2 = v
	r.run("table", "create", splitTable, "--partitions", fmt.Sprint(partitions))
	r.writeEvents()
	r.do(func() error { return applyFeed(r.ctx, r.east, r.scratch, r.broker) })
	r.run("archive", "start", splitTable, "--to", url)
	r.awaitSent("archive")
	r.run("backup", "create", "--tables", splitTable, "--to", url, "--wait")
	v.Split.Backup = r.scanTable(splitTable)

	r.writeEvents()
	v.Foreign = r.scanTable(splitTable)
	for caught := false; !caught && r.err == nil; {
		v.Partitions *= 2
		if v.Partitions > 8 { // each partition adds 20 kB to several manifests
			r.err = errors.New("every purge after a split ended before the backup: record again")
		}
		r.do(func() (err error) { caught, err = r.backUpDuringSplit(v.Partitions); return err })
	}
	r.writeEvents()
	v.Split.Archived, v.Split.At = r.scanTable(splitTable), time.Now().UTC()
	r.writeEvents()
	v.Latest = r.scanTable(splitTable)
	r.awaitSent("archive")
	r.run("archive", "stop", splitTable, "--to", url)

	r.do(func() (err error) { v.Feed, err = awaitFeed(r.ctx, r.broker, v.Latest); return err })
	r.run("link", "pause", feedName) // a paused feed does not dial the broker of this run
	r.run("security", "grant", grantee, "--role", "read,write", "--table", splitTable)
	r.run("backup", "create", "--cluster", "--to", "file://"+filepath.Join(r.dir, grantsDir), "--wait")
}

// writeEvents adds, changes and deletes rows in every partition.
func (r *recorder) writeEvents() {
	r.round++
	r.do(func() error {
		return r.east.WithTable(r.ctx, splitTable, func(t *client.Table) (err error) {
			for i := range 64 {
				key, round := fmt.Appendf(nil, "event%d", i), fmt.Append(nil, r.round)
				err = errors.Join(err, t.Set(r.ctx, key, round, key), t.Set(r.ctx, key, nil, round))
				if i%3 == 0 {
					err = errors.Join(err, t.Delete(r.ctx, key, fmt.Append(nil, r.round-1)))
				}
			}
			return err
		})
	})
}

// backUpDuringSplit doubles splitTable, and takes backups until one has foreign rows or the split ends.
func (r *recorder) backUpDuringSplit(count int) (caught bool, _ error) {
	ended := make(chan error, 1)
	go func() {
		ended <- r.east.Run(r.ctx, nil, "table", "split", splitTable, "--partitions", fmt.Sprint(count), "--scan-refusal", "1s", "--wait")
	}()
	for i := 0; len(ended) == 0; i++ {
		// A backup takes longer than the purge, so its start must not be in step with the split.
		_ = retry.Sleep(r.ctx, rand.N(time.Second)) // the next command reports the end of the context
		dir := filepath.Join(r.scratch, fmt.Sprintf("%s-%d-%d", foreignDir, count, i))
		if err := r.east.Run(r.ctx, nil, "backup", "create", "--tables", splitTable, "--to", "file://"+dir, "--wait"); err != nil {
			return false, err
		}
		if text, err := onlyManifest(dir); err != nil || bytes.Contains(text, []byte(`"foreign_rows"`)) {
			return true, errors.Join(err, os.Rename(dir, filepath.Join(r.dir, foreignDir)), <-ended)
		}
	}
	return false, <-ended
}

// onlyManifest returns the manifest of the only backup in a folder.
func onlyManifest(dir string) ([]byte, error) {
	files, err := filepath.Glob(filepath.Join(dir, "backups", "*.json"))
	if err != nil || len(files) != 1 {
		return nil, errors.Join(fmt.Errorf("%s has %d backups, want 1", dir, len(files)), err)
	}
	return os.ReadFile(files[0])
}

// applyFeed publishes splitTable to a broker.
func applyFeed(ctx context.Context, s *harness.Cluster, dir, broker string) error {
	file := filepath.Join(dir, "feeds.yaml")
	if err := linksfile.New(broker, s.Entry()).Feed(linksfile.Feed{Name: feedName, Table: splitTable}).Write(file); err != nil {
		return err
	}
	return s.Run(ctx, nil, "link", "apply", "-f", file)
}

// awaitFeed returns the values in the feed's topic once they rebuild the rows.
func awaitFeed(ctx context.Context, broker string, want rows) (values [][]byte, _ error) {
	err := testenv.Retry(ctx, 2*time.Minute, func(ctx context.Context) error {
		known, err := kafka.LookupPartitions(ctx, "tcp", broker, "pegasus.feed."+feedName)
		slices.SortFunc(known, func(a, b kafka.Partition) int { return a.ID - b.ID }) // a broker lists them in any order
		values = nil
		for _, p := range known {
			err = errors.Join(err, eachMessage(ctx, broker, p.Topic, p.ID, func(m kafka.Message) { values = append(values, m.Value) }))
		}
		if err != nil {
			return err
		}
		return checkFeed(values, want)
	})
	return values, err
}

// checkFeed consumes a feed as a program written against its first release does.
func checkFeed(values [][]byte, want rows) error {
	type row struct {
		HashKey []byte `json:"hash_key"`
		SortKey []byte `json:"sort_key"`
		Value   []byte
	}
	got := rows{}
	for _, value := range values {
		var change struct {
			Before, After row
			Op            string
		}
		if len(value) == 0 { // the tombstone after a delete
			continue
		}
		if err := json.Unmarshal(value, &change); err != nil {
			return err
		}
		switch before, after := change.Before, change.After; change.Op {
		case "c", "r":
			got.put(client.Row{HashKey: after.HashKey, SortKey: after.SortKey, Value: after.Value})
		case "d":
			delete(got, rowKey(before.HashKey, before.SortKey))
		default:
			return fmt.Errorf("unknown record %s", value)
		}
	}
	return compare(got, want)
}
