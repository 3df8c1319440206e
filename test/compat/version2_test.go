package main

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"testing"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/duplication/kafka/embedded"
	"github.com/pegasuskv/pegasus/internal/basics/access"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/rig"
)

func backupFormat(t *testing.T, dir string) int {
	t.Helper()
	text, err := onlyManifest(dir)
	must(t, err)
	var m struct{ Format int }
	must(t, json.Unmarshal(text, &m))
	return m.Format
}

// The recording has the formats that it is there for.
func TestRecordedFormats(t *testing.T) {
	testenv.Slow(t)
	dir, want := unpack(t, secondRelease)
	for folder, format := range map[string]int{splitDir: 1, foreignDir: 2, grantsDir: 3, encryptedDir: 3} {
		if got := backupFormat(t, filepath.Join(dir, folder)); got != format {
			t.Errorf("the backup in %s has format %d, want %d", folder, got, format)
		}
	}
	segments, err := filepath.Glob(filepath.Join(dir, splitDir, "archive", "*", "*", "*.log"))
	must(t, err)
	if !slices.ContainsFunc(segments, func(file string) bool {
		data := readFile(t, file)
		return bytes.Contains(data, []byte(`{"format":3,`)) && bytes.Contains(data, []byte(`"splits":[`))
	}) {
		t.Errorf("none of %d segments has format 3 and a split", len(segments))
	}
	if want.Version2.Partitions <= partitions {
		t.Error("the table was not split")
	}
	must(t, checkFeed(want.Version2.Feed, want.Version2.Latest))
}

// A backup of format 3 brings back its tables and its grants.
func TestBackupWithGrants(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Minute)
	defer cancel()
	dir, want := unpack(t, secondRelease)
	s, err := harness.OneNode(rig.Binary(t), dir, "rebuilt", siteID)
	must(t, err)
	defer s.Kill()
	must(t, s.Start(ctx))
	must(t, s.Run(ctx, nil, "restore", "cluster", "--from", "file://"+filepath.Join(dir, grantsDir), "--grants", "--wait"))
	got, err := scan(ctx, s, splitTable)
	must(t, err)
	must(t, compare(got, want.Version2.Latest))
	expectGrant(ctx, t, s)
}

func expectGrant(ctx context.Context, t *testing.T, s *harness.Cluster) {
	t.Helper()
	var grants []access.Grant
	must(t, s.Run(ctx, &grants, "security", "grants"))
	if len(grants) != 2 || slices.ContainsFunc(grants, func(g access.Grant) bool { return g.Principal != grantee || !g.Covers(splitTable) }) {
		t.Errorf("grants: %+v, want read and write for %s", grants, grantee)
	}
}

// continueFeed finds the release's feed paused, and moves it to a new broker. The consumer of the
// recorded records must rebuild the same rows from the new ones.
func continueFeed(ctx context.Context, t *testing.T, s *harness.Cluster, recorded contents) {
	want := recorded.Version2
	var status json.RawMessage
	must(t, s.Status(ctx, &status, "link", "status", feedName))
	if !bytes.Contains(status, []byte(`"paused"`)) {
		t.Fatalf("the feed is not paused: %s", status)
	}
	broker, err := embedded.Start(embedded.Options{})
	must(t, err)
	defer broker.Close()
	must(t, applyFeed(ctx, s, t.TempDir(), broker.Addresses[0]))
	must(t, s.Run(ctx, nil, "link", "resume", feedName))
	must(t, s.Run(ctx, nil, "link", "resync", feedName, "--yes"))
	values, err := awaitFeed(ctx, broker.Addresses[0], want.Latest)
	must(t, err)
	if recorded.Version3 != nil {
		return // all its records have an origin header
	}

	// A row without an origin header may be of another cluster that was given the same links file in
	// the same second. A resync deletes it only if the operator rules that out.
	fields := regexp.MustCompile(`"hash_key":"[^"]*","sort_key":"`).Find(values[0])
	conn, err := kafka.DialLeader(ctx, "tcp", broker.Addresses[0], "pegasus.feed."+feedName, 0)
	must(t, err)
	defer conn.Close()
	lost := regexp.MustCompile(`"sort_key":"[^"]*"`).ReplaceAll(values[0], []byte(`"sort_key":"bG9zdA=="`))
	_, err = conn.WriteMessages(kafka.Message{Key: fmt.Appendf(nil, `{%sbG9zdA=="}`, fields), Value: lost})
	must(t, err)
	if checkFeed(append(values, lost), want.Latest) == nil {
		t.Fatal("the planted row makes no difference")
	}
	must(t, s.Run(ctx, nil, "cluster", "upgrade", "finalize", "--yes"))
	must(t, testenv.Retry(ctx, time.Minute, func(ctx context.Context) error { return s.Run(ctx, nil, "link", "resync", feedName) }))
	must(t, testenv.Retry(ctx, time.Minute, func(ctx context.Context) error { return s.Run(ctx, nil, "link", "status", feedName) }))
	var verified []struct {
		Report       struct{ Different int }
		Unattributed int `json:"unattributed_keys"`
	}
	must(t, s.Status(ctx, &verified, "link", "verify", feedName))
	if got := fmt.Sprint(verified); got != "[{{1} 1}]" {
		t.Fatalf("after a plain resync, verify counts %s different and unattributed keys, want one of each", got)
	}
	must(t, s.Run(ctx, nil, "link", "resync", feedName, "--sole-publisher", "--yes"))
	_, err = awaitFeed(ctx, broker.Addresses[0], want.Latest)
	must(t, err)
}
