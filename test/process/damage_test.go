package process

import (
	"bytes"
	"context"
	"crypto/rand"
	"fmt"
	"io"
	"net/http"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

// configure adds to the configuration of a node and restarts it.
func (p *proc) configure(text string) {
	p.t.Helper()
	p.reconfigure(func(old string) string { return old + text })
}

// reconfigure changes the configuration of a node and restarts it.
func (p *proc) reconfigure(change func(old string) string) {
	p.t.Helper()
	p.Kill()
	old, err := os.ReadFile(p.Config)
	if err == nil {
		err = os.WriteFile(p.Config, []byte(change(string(old))), 0o600)
	}
	if err != nil {
		p.t.Fatal(err)
	}
	p.start()
}

// tables are the files of the rows on a node.
func (p *proc) tables() []string {
	p.t.Helper()
	names, err := filepath.Glob(filepath.Join(p.DataDir, "replicas", "*", "db-*", "*.sst"))
	if err != nil {
		p.t.Fatal(err)
	}
	return names
}

// flipBits damages a byte of every few kilobytes of a file, where it stands.
func flipBits(t *testing.T, name string) {
	t.Helper()
	f, err := os.OpenFile(name, os.O_RDWR, 0)
	if err != nil {
		t.Fatal(err)
	}
	defer f.Close()
	info, err := f.Stat()
	if err != nil {
		t.Fatal(err)
	}
	var b [1]byte
	for off := int64(50); off < info.Size()-2000; off += 20_000 {
		if _, err := f.ReadAt(b[:], off); err != nil {
			t.Fatal(err)
		}
		b[0] ^= 0x20
		if _, err := f.WriteAt(b[:], off); err != nil {
			t.Fatal(err)
		}
	}
}

// metric reads a metric of a node whose name and labels match a regular expression, "" if there is none.
func metric(ctx context.Context, addr, name string) string {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+"/metrics", nil)
	if err != nil {
		return err.Error()
	}
	resp, err := http.DefaultClient.Do(req)
	if err != nil {
		return err.Error()
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(resp.Body)
	if err != nil {
		return err.Error()
	}
	m := regexp.MustCompile(`(?m)^` + name + ` (\S+)$`).FindSubmatch(body)
	if m == nil {
		return ""
	}
	return string(m[1])
}

// All files of the rows on one node are damaged while it runs. The node finds it, and what it had is made anew from the others; who reads
// and writes meanwhile sees nothing but right answers.
func TestDamagedFilesAreMadeAnew(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	for _, p := range nodes {
		p.configure("storage: {memtable_bytes: 16MiB, scrub_pause: 1s, scrub_bytes_per_second: 64MiB}\n")
	}
	c, tbl := openTable(t, metas, "rotten", 4)
	defer c.Close()
	data := &rows{t: t, tbl: tbl}
	data.write(50)
	filler := make([]byte, 100_000)
	fill := func() {
		for i := range 250 {
			if _, err := rand.Read(filler); err != nil {
				t.Fatal(err)
			}
			key := fmt.Sprintf("filler%d", i)
			testenv.Eventually(t, "write "+key, func(ctx context.Context) error { return tbl.Set(ctx, []byte(key), []byte("s"), filler) })
		}
	}
	fill()
	healthy(t, metas)
	p := nodes[1]
	rotten := map[string]bool{} // directories of replicas
	testenv.Eventually(t, "tables on node 2 that can be damaged", func(context.Context) error {
		tables := p.tables()
		for _, name := range tables {
			if before, err := os.ReadFile(name); err == nil && len(before) > 50_000 {
				flipBits(t, name)
				if after, err := os.ReadFile(name); err == nil && !bytes.Equal(before, after) {
					rotten[filepath.Dir(filepath.Dir(name))] = true
				}
			}
		}
		if len(rotten) == 0 {
			return fmt.Errorf("none of %d", len(tables))
		}
		return nil
	})
	began := time.Now()
	data.write(50)
	data.check()
	testenv.Eventually(t, "the damaged replicas to be replaced", func(ctx context.Context) error {
		for dir := range rotten {
			if _, err := os.Stat(dir); err == nil {
				return fmt.Errorf("%s is still there", dir)
			}
		}
		return nil
	})
	healthy(t, metas)
	ctx, cancel := context.WithTimeout(t.Context(), 5*time.Second)
	defer cancel()
	t.Logf("report: %d replicas made anew within %v; scrub: %s findings, %s bytes", len(rotten), time.Since(began).Round(100*time.Millisecond),
		metric(ctx, p.Data, "pegasus_scrub_damage_total"), metric(ctx, p.Data, "pegasus_scrub_bytes_total"))
	nodes[0].Kill() // from here on what was made anew is needed
	data.write(10)
	data.check()
}

// A node loses one of its data directories: what was in there is made anew from the others, what was elsewhere serves on.
func TestLostDataDirectoryIsMadeAnew(t *testing.T) {
	testenv.Slow(t)
	t.Parallel()
	nodes, metas := processes(t)
	dirOf := func(p *proc, disk string) string {
		return filepath.Join(filepath.Dir(p.Config), fmt.Sprintf("disk-%s-%d", disk, p.ID))
	}
	for _, p := range nodes {
		p.reconfigure(func(old string) string {
			return strings.Replace(old, "roles:", fmt.Sprintf("data_dirs: [%q, %q], roles:", dirOf(p, "a"), dirOf(p, "b")), 1)
		})
	}
	c, tbl := openTable(t, metas, "spread", 8)
	defer c.Close()
	data := &rows{t: t, tbl: tbl}
	data.write(100)
	healthy(t, metas)
	p := nodes[1]
	count := func(disk string) int {
		names, err := filepath.Glob(filepath.Join(dirOf(p, disk), "*.*.*"))
		if err != nil {
			t.Fatal(err)
		}
		return len(names)
	}
	if count("a") != 4 || count("b") != 4 {
		t.Fatalf("in the two directories are %d and %d replicas", count("a"), count("b"))
	}
	p.Kill()
	if err := os.RemoveAll(dirOf(p, "b")); err != nil {
		t.Fatal(err)
	}
	p.start()
	testenv.Eventually(t, "the lost replicas to be made anew", func(context.Context) error {
		if n := count("a"); n != 8 {
			return fmt.Errorf("%d are in the directory that is left", n)
		}
		return nil
	})
	healthy(t, metas)
	nodes[0].Kill() // from here on what was made anew is needed
	data.write(10)
	data.check()
}
