package main

import (
	"archive/zip"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"slices"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

// unpack returns a private copy of a release's fixtures.
func unpack(t *testing.T, release string) (dir string, want contents) {
	t.Helper()
	z, err := zip.OpenReader(filepath.Join(release, fixturesFile))
	must(t, err)
	defer z.Close()
	dir = t.TempDir()
	must(t, os.CopyFS(dir, z))
	must(t, os.Chmod(filepath.Join(dir, keyFile), 0o600))
	must(t, json.Unmarshal(readFile(t, filepath.Join(dir, contentsFile)), &want))
	return dir, want
}

// The current binary starts on the release's data directory, and takes in all its other files.
func TestStoredData(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	eachRelease(t, func(t *testing.T, release string) {
		t.Parallel()
		ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
		defer cancel()
		dir, want := unpack(t, release)
		key := filepath.Join(dir, keyFile)
		s, err := harness.OneNode(rig.Binary(t), dir, siteName, siteID)
		must(t, err)
		defer s.Kill()
		must(t, s.Start(ctx, "--backup.key_file="+key))
		expect := func(name string, want rows, commands ...[]string) {
			t.Run(name, func(t *testing.T) {
				for _, args := range commands {
					must(t, s.Run(ctx, nil, args...))
				}
				got, err := scan(ctx, s, name)
				must(t, err)
				must(t, compare(got, want))
			})
		}

		expect(table, want.DataDir)
		must(t, s.Run(ctx, nil, "kv", "set", table, "written", "after", "the upgrade"))
		set := "file://" + filepath.Join(dir, setDir)
		expect("set", want.Set, []string{"bulkload", "verify", set}, []string{"table", "create", "set", "--partitions", "2"},
			[]string{"bulkload", "start", set, "--table", "set", "--wait"})
		for _, name := range []string{plainDir, encryptedDir} {
			f, url := want.Folders[name], "file://"+filepath.Join(dir, name)
			restore := func(into string, flags ...string) []string {
				return append([]string{"restore", "start", "--source", table, "--from", url, "--wait", "--table", into}, flags...)
			}
			expect(name, f.Backup, []string{"backup", "verify", url, "latest", "--rows", "--key-file", key}, restore(name))
			expect(name+"_archive", f.Archived, restore(name+"_archive", "--exact", f.At.Format(time.RFC3339Nano)))
		}
		if v := want.Version2; v != nil {
			restore := func(folder, into string, flags ...string) []string {
				from := "file://" + filepath.Join(dir, folder)
				return append([]string{"restore", "start", "--source", splitTable, "--from", from, "--wait", "--table", into}, flags...)
			}
			expect(splitTable, v.Latest)
			expect("split_archive", v.Split.Archived, restore(splitDir, "split_archive", "--exact", v.Split.At.Format(time.RFC3339Nano)))
			expect(foreignDir, v.Foreign, []string{"backup", "verify", "file://" + filepath.Join(dir, foreignDir), "latest", "--rows"},
				restore(foreignDir, foreignDir))
			t.Run("grant", func(t *testing.T) { expectGrant(ctx, t, s) })
			t.Run("feed", func(t *testing.T) { continueFeed(ctx, t, s, want) })
		}
	})
}

func TestKafkaRecords(t *testing.T) {
	testenv.Slow(t)
	eachRelease(t, func(t *testing.T, release string) {
		_, want := unpack(t, release)
		must(t, checkMessages(want))
	})
}

// checkMessages replays the topic over the rows of the set, which the stream only refers to.
func checkMessages(c contents) error {
	got := maps.Clone(c.Set)
	for p, messages := range c.Messages {
		if err := replay(messages, c.Headers[p], got); err != nil {
			return fmt.Errorf("partition %d: %w", p, err)
		}
	}
	return compare(got, c.Streamed)
}

func replay(messages [][]byte, headers [][]kafka.Header, into rows) error {
	first, err := stream.Decode(messages[0])
	if err != nil {
		return err
	}
	reader, loaded := stream.NewReader(first.Prev), false
	for i, m := range messages {
		record, err := stream.Decode(m)
		if err == nil && headers != nil {
			record.Timelines, err = timelinesIn(headers[i])
		}
		if err != nil {
			return err
		}
		fresh, err := reader.Accept(&record.Header)
		switch {
		case fresh && record.Kind == stream.KindEntry:
			err = apply(record.Body, into)
		case fresh && record.Kind == stream.KindLoad:
			var l stream.Load
			err = json.Unmarshal(record.Body, &l)
			loaded = l.ID != "" && l.Timetag != 0 && filepath.Base(l.From) == setDir
		}
		if err != nil {
			return err
		}
	}
	if !loaded {
		return errors.New("no record refers to the bulk load")
	}
	return nil
}

func apply(body []byte, into rows) error {
	var entry mutation.Entry
	if err := mutation.Decode(body, &entry); err != nil {
		return err
	}
	for _, batch := range entry.Batches {
		for _, m := range batch.Mutations {
			hashKey, sortKey, err := keys.Split(m.Key)
			if err != nil {
				return err
			}
			row := client.Row{HashKey: hashKey, SortKey: sortKey, Value: m.Value}
			if m.ExpireTS != 0 {
				row.Expires = time.Unix(keys.EpochUnixSeconds+int64(m.ExpireTS), 0)
			}
			if m.Op == mutation.OpDelete {
				delete(into, rowKey(hashKey, sortKey))
			} else {
				into.put(row)
			}
		}
	}
	return nil
}

func TestPlantedDataFaults(t *testing.T) {
	testenv.Slow(t)
	untouched := client.Row{HashKey: []byte("user49"), SortKey: []byte("loaded"), Value: []byte("value 49")}
	for name, plant := range map[string]func(c *contents, row client.Row){
		"lost row":       func(c *contents, row client.Row) { delete(c.Set, rowKey(row.HashKey, row.SortKey)) },
		"extra row":      func(c *contents, row client.Row) { row.SortKey = nil; c.Set.put(row) },
		"changed value":  func(c *contents, row client.Row) { row.Value = nil; c.Set.put(row) },
		"changed expiry": func(c *contents, row client.Row) { row.Expires = time.Now(); c.Set.put(row) },
		"lost record":    func(c *contents, _ client.Row) { c.Messages[0] = slices.Delete(c.Messages[0], 1, 2) },
		"damaged record": func(c *contents, _ client.Row) { c.Messages[0][1][1]++ },
	} {
		_, c := unpack(t, firstRelease)
		if plant(&c, untouched); checkMessages(c) == nil {
			t.Errorf("%s: not found", name)
		}
	}
}
