package main

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/counter"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writelease"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func timelinesIn(headers []kafka.Header) (stream.Timelines, error) {
	for _, h := range headers {
		if h.Key == "timelines" {
			return stream.DecodeTimelines(h.Value)
		}
	}
	return stream.Timelines{}, errors.New("a record has no timelines")
}

// expectFiles looks for a file with each name pattern whose content matches a regular expression.
func expectFiles(t *testing.T, dir string, contents map[string]string) {
	t.Helper()
	for pattern, content := range contents {
		files, err := filepath.Glob(filepath.Join(dir, pattern))
		must(t, err)
		if !slices.ContainsFunc(files, func(file string) bool { return regexp.MustCompile(content).Match(readFile(t, file)) }) {
			t.Errorf("none of the %d files %s has %s", len(files), pattern, content)
		}
	}
}

// The recording has the formats that it is there for.
func TestRecordedFormatsOfVersion3(t *testing.T) {
	testenv.Slow(t)
	dir, want := unpack(t, thirdRelease)
	expectFiles(t, dir, map[string]string{
		siteName + "/identity.json":         `"version":3,`,
		siteName + "/log/*.seg":             `no hash key`,
		witnessDir + "/witness.json":        `(?s)"format": ?1,.*"writer": ?4`,
		plainDir + "/backups/*.json":        `"format": ?4,`,
		plainDir + "/archive/*/*/*.log":     `\{"format":4,`,
		encryptedDir + "/backups/*.json":    `"format": ?5,`,
		encryptedDir + "/archive/*/*/*.log": `\{"format":5,`,
		scheduledDir + "/backups/*.json":    `"revoked_certificates"`,
		scheduledDir + "/table-lists/*/*":   switchedTable,
	})
	for _, format := range rowFormats {
		records := want.Version3.Feeds[format]
		must(t, checkRowFeed(records, format, want.Version3.Rows))
		if checkRowFeed(slices.DeleteFunc(records, func(r keyed) bool { return len(r.Value) == 0 }), format, want.Version3.Rows) == nil {
			t.Errorf("the loss of the %s feed's deletes was not found", format)
		}
	}
	want.Headers[0][1][0].Value = []byte{0xff}
	if checkMessages(want) == nil {
		t.Error("a damaged header was not found")
	}
}

// The current binary runs the release's surviving site and its witness. Each table keeps its role, also
// at the newest cluster version. The peer is gone, so only the witness can grant the write lease.
func TestStoredLinksAndWitness(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir, recorded := unpack(t, thirdRelease)
	want := recorded.Version3
	s, err := harness.OneNode(rig.Binary(t), dir, survivorName, survivorID)
	must(t, err)
	defer s.Kill()
	must(t, s.Start(ctx))
	expectEventsAndRevocation(ctx, t, s, want)
	expectWritable(t, s, failedTable)

	var witness harness.Process
	defer witness.Kill()
	addr, err := startWitness(ctx, &witness, rig.Binary(t), filepath.Join(dir, witnessDir), filepath.Join(dir, "witness.log"))
	must(t, err)
	reportAsStandby(ctx, t, addr, filepath.Join(dir, witnessDir, "witness.json"))
	must(t, readdress(ctx, s, noWitness, addr))
	expectWritable(t, s, failedTable, switchedTable)
	must(t, eventually(ctx, s, "cluster", "upgrade", "finalize", "--yes"))
	expectWritable(t, s, failedTable, switchedTable)

	must(t, s.Run(ctx, nil, "restore", "start", "--table", "copy", "--source", switchedTable, "--at", "latest", "--wait",
		"--from", "file://"+filepath.Join(dir, scheduledDir)))
	must(t, s.WithTable(ctx, "copy", func(table *client.Table) error {
		views := counter.New(table, []byte(counterKey))
		must(t, views.Add(ctx, 5))
		got, err := views.Value(ctx)
		if got != want.Counter+5 {
			t.Errorf("the counter is %d, want %d and 5", got, want.Counter)
		}
		return err
	}))
	continueRowFeeds(ctx, t, s, want.Rows)
}

// reportAsStandby tells the witness that the lost site has not taken over, without which a witness that has
// just started grants no lease (writelease.W6). The reports enrol nobody, so the ledger must say the rest.
func reportAsStandby(ctx context.Context, t *testing.T, addr, ledgerFile string) {
	t.Helper()
	var ledger writelease.Ledger
	must(t, json.Unmarshal(readFile(t, ledgerFile), &ledger))
	enrolment := ledger.Links[fmt.Sprintf("%s/%d/%s/%d/%s", lostName, lostID, survivorName, survivorID, switchedTable)].Ends[0].Enrolment
	witness := &admin.HTTP{Members: []string{addr}, Timeout: testenv.Patience}
	answer, err := witness.Witness(ctx, nil)
	must(t, err)
	q := &admin.WitnessQuery{Witness: answer.ID, From: admin.WitnessCluster{Name: lostName, ID: lostID}, Links: []admin.WitnessReport{{
		Link: switchedTable, Peer: admin.WitnessCluster{Name: survivorName, ID: survivorID},
		Enrolment: enrolment, LeaseMS: 10_000, LongestMS: 10_000,
	}}}
	for range 2 { // the second has a stamp of this start
		answer, err = witness.Witness(ctx, q)
		must(t, err)
		q.Links[0].Stamp = answer.Links[0].Stamp
	}
}

// expectWritable waits until exactly these of the survivor's tables accept writes. It changes no row.
func expectWritable(t *testing.T, s *harness.Cluster, writable ...string) {
	t.Helper()
	for _, name := range []string{switchedTable, failedTable, standbyTable} {
		want := client.ErrDisabled
		if slices.Contains(writable, name) {
			want = nil
		}
		testenv.Eventually(t, "the role of table "+name, func(ctx context.Context) error {
			err := s.WithTable(ctx, name, func(table *client.Table) error { return table.Delete(ctx, []byte("absent"), nil) })
			if !errors.Is(err, want) {
				return fmt.Errorf("a write ends with %v, want %v", err, want)
			}
			return nil
		})
	}
}

func expectEventsAndRevocation(ctx context.Context, t *testing.T, s *harness.Cluster, want *version3) {
	t.Helper()
	var before, now struct{ Events []admin.Event }
	must(t, errors.Join(json.Unmarshal(want.Events, &before), s.Run(ctx, &now, "events", "--since", "2016-01-01T00:00:00Z")))
	lost := func(e admin.Event) bool {
		return !slices.ContainsFunc(now.Events, func(kept admin.Event) bool { return fmt.Sprint(kept) == fmt.Sprint(e) })
	}
	if len(before.Events) == 0 || slices.ContainsFunc(before.Events, lost) {
		t.Errorf("events: %v, want all of %v", now, before)
	}
	policy, err := controlOf(s).Policy(ctx)
	must(t, err)
	if text, _ := json.Marshal(policy); !bytes.Contains(bytes.ToLower(text), []byte(`"`+revokedSerial+`"`)) {
		t.Errorf("the certificate is no longer revoked: %s", text)
	}
}

// continueRowFeeds moves the stored feeds to a new broker. The consumer of the recorded records must
// rebuild the same rows from the new ones.
func continueRowFeeds(ctx context.Context, t *testing.T, s *harness.Cluster, want rows) {
	broker, err := embedded.Start(embedded.Options{})
	must(t, err)
	defer broker.Close()
	file := filepath.Join(t.TempDir(), "feeds.yaml")
	must(t, withRowFeeds(linksfile.New(broker.Addresses[0], s.Entry())).Write(file))
	must(t, s.Run(ctx, nil, "link", "apply", "-f", file))
	for _, format := range rowFormats {
		must(t, s.Run(ctx, nil, "link", "resync", format, "--yes"))
		_, err := awaitRowFeed(ctx, broker.Addresses[0], format, want)
		must(t, err)
	}
}
