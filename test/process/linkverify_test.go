package process

import (
	"context"
	"errors"
	"fmt"
	"io"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/backup/create"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/transport/tlstest"
	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/duplication/verify"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// With processes and a Kafka between them: two tables that a link made equal are found equal, what is planted is named, and repaired; nobody gets at
// rows without the token, and nodes that show no certificate of the authority that the file names are not believed. The seed goes by a backup.
func TestLinkVerifyWithProcesses(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	sites, file := linkSites(t, 1, 4, 8)
	a, b := sites[0], sites[1]
	secret := testenv.TempFile(t, "token", "s3cret\n")
	own := tlstest.NewAuthority(t).Issue(t, t.TempDir(), 1, time.Now().Add(time.Hour))
	for _, s := range sites { // both ask for the token from now on
		s.nodes[0].Kill()
		config, err := os.OpenFile(s.nodes[0].Config, os.O_APPEND|os.O_WRONLY, 0)
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprintf(config, "export: {token_file: %q}\ntls: {cert_file: %q, key_file: %q, ca_file: %q}\n", secret, own.Cert, own.Key, own.CA)
		config.Close()
		s.nodes[0].start()
	}
	trust := func(serverName string) {
		for i := range file.Clusters {
			file.Clusters[i].Keys = fmt.Sprintf("token: {file: %q}, tls: {ca_file: %q, server_name: %q}", secret, own.CA, serverName)
		}
	}
	trust("")
	backups := "file://" + filepath.Join(t.TempDir(), "backups")
	file.add(linksfile.Link{Name: "one", Direction: "standby", Keys: fmt.Sprintf("seed_from: %q", backups)})
	a.set(0, 300, "before")
	if j := a.job(create.Kind, create.Spec{To: backups, Tables: []string{"users"}}); j.Phase != "done" {
		t.Fatalf("%+v", j)
	}
	a.set(100, 120, "after the backup")
	a.does("apply", "-f", file.save(), "--all")
	b.runs("one")
	a.runs("one")
	a.set(300, 400, "live")
	a.delete(0, 10)
	equal(t, 390, a, b)
	if b.said("came from a backup") == 0 {
		t.Error("no seed has used the backup")
	}
	if out := a.must("verify", "-f", file.save()); !strings.Contains(out, "equal") {
		t.Error(out)
	}
	if out := b.must("verify", "one", "--token-file", secret, "--ca-file", own.CA, "-o", "json"); !strings.Contains(out, `"different": 0`) {
		t.Error(out)
	}
	if code, out := b.link("verify", "one", "--patience", "1s"); code == exitOK || !strings.Contains(out, "token") {
		t.Errorf("without a token: code %d: %s", code, out)
	}

	trust("rome.example")
	if code, out := a.link("verify", "-f", file.save()); code == exitOK || !strings.Contains(out, "match rome.example") {
		t.Errorf("with a certificate for another name: code %d: %s", code, out)
	}
	trust("")

	b.loseRow("h042", "s3cret")
	if code, out := a.link("verify", "one", "-f", file.save()); code != exitUnhealthy || !strings.Contains(out, "DIFFERENT: 1 key") || !strings.Contains(out, `"h042" "s"`) {
		t.Errorf("code %d: %s", code, out)
	}
	file.Links[0].Keys += ", verify_every: 1h"
	a.does("apply", "-f", file.save(), "--all")
	testenv.Eventually(t, "a comparison in the background", func(ctx context.Context) error {
		if got := metric(ctx, b.nodes[0].Data, `pegasus_link_verify_different_keys\{link="one"\}`); got != "1" {
			return fmt.Errorf("%q keys differ", got)
		}
		return nil
	})
	if jobs, err := b.control().Jobs(t.Context()); err != nil || len(jobs) != 1 || jobs[0].Phase != "failed" || !strings.Contains(jobs[0].Why, "differ in 1 key:") ||
		strings.Contains(jobs[0].Why, "h042") {
		t.Errorf("%+v %v, want one job that counts the key, and does not show it to monitors", jobs, err)
	}
	if code, out := a.link("verify", "one", "-f", file.save(), "--repair", "--dry-run"); code != exitUnhealthy {
		t.Errorf("a dry run: code %d: %s", code, out)
	}
	a.loseRow("h043", "s3cret")
	if code, out := a.link("verify", "one", "-f", file.save(), "--repair"); code != exitOK || strings.Count(out, "1 repaired") != 2 {
		t.Errorf("repair: code %d: %s", code, out)
	}
	equal(t, 390, a, b)
	if j := b.job(verify.Kind, verify.Spec{Link: "one"}); j.Phase != "done" || !strings.Contains(j.Why, "390 rows") {
		t.Errorf("%+v", j)
	}
}

// loseRow removes a row without a tombstone, and unseen by any link.
func (s *linkSite) loseRow(hashKey, token string) {
	t := s.t
	t.Helper()
	far, err := direct.Open(t.Context(), direct.Options{Metas: s.metas, Token: func() (string, error) { return token, nil }})
	if err != nil {
		t.Fatal(err)
	}
	defer far.Close()
	table, err := far.Table(t.Context(), "users")
	if err != nil {
		t.Fatal(err)
	}
	key := keys.Encode([]byte(hashKey), []byte("s"))
	p := export.Partition{Table: table.ID, Partition: keys.PartitionOf(keys.RouteHash(key), table.Partitions)}
	rows, err := far.Rows(t.Context(), export.RowsQuery{Partition: p, Keys: [][]byte{key}, Numbers: true})
	if err != nil {
		t.Fatal(err)
	}
	f, err := rows.Next()
	rows.Close()
	if err != nil && !errors.Is(err, io.EOF) || f == nil || len(f.Rows) != 1 {
		t.Fatalf("%v %v", f, err)
	}
	answer, err := far.Repair(t.Context(), export.RepairQuery{Partition: p, Rows: []export.Repair{{Key: key, Was: fmt.Sprintf("%x", f.Rows[0].Data)}}})
	if err != nil || answer.Done != 1 {
		t.Fatalf("%+v %v", answer, err)
	}
	if _, err := s.table.Get(t.Context(), []byte(hashKey), []byte("s")); !errors.Is(err, client.ErrNotFound) {
		t.Fatalf("the row is still there: %v", err)
	}
}

func (s *linkSite) control() *admin.HTTP { return &admin.HTTP{Members: s.metas, Timeout: time.Minute} }

// job has the site do a job, and returns how it has ended.
func (s *linkSite) job(kind string, spec any) admin.Job {
	s.t.Helper()
	j, err := s.control().CreateJob(s.t.Context(), "", kind, spec)
	if err != nil {
		s.t.Fatal(err)
	}
	id := j.ID
	testenv.Eventually(s.t, "the end of job "+id, func(ctx context.Context) (err error) {
		if j, err = s.control().Job(ctx, id); err == nil && !j.Ended() {
			err = errors.New(j.Why)
		}
		return err
	})
	return j
}
