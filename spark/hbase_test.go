//go:build release && soak

package spark_test

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"math/rand/v2"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// Times in HBase are milliseconds.
const (
	hourMS = 3_600_000
	dayMS  = 24 * hourMS
)

type hbaseColumn struct{ row, family, qualifier string }

type hbaseVersion struct {
	at, ttl int64 // a ttl of 0 is none
	value   string
}

// hbaseModel is a model of the table in hbase/testdata/Fill.java, with the commands that make HBase's equal to it.
type hbaseModel struct {
	now      int64
	columns  map[hbaseColumn][]hbaseVersion // oldest first
	commands strings.Builder
}

func (m *hbaseModel) command(format string, args ...any) {
	fmt.Fprintf(&m.commands, format+"\n", args...)
}

func (m *hbaseModel) put(c hbaseColumn, v hbaseVersion) {
	m.command("put %x %s %x %d %x %d", c.row, c.family, c.qualifier, v.at, v.value, v.ttl)
	m.columns[c] = append(m.columns[c], v)
}

// rows are those that the dataset must have: of one family, or of all if that is empty.
func (m *hbaseModel) rows(family string) table {
	rows := table{}
	for c, versions := range m.columns {
		sortKey := c.family + ":" + c.qualifier
		if family == c.family {
			sortKey = c.qualifier
		} else if family != "" {
			continue
		}
		for _, v := range slices.Backward(versions) {
			ttl := v.ttl
			if c.family == "day" && (ttl == 0 || ttl > dayMS) {
				ttl = dayMS
			}
			end := float64(v.at) + float64(ttl)
			if ttl != 0 && end < float64(m.now) {
				continue
			}
			row := mutation.Value{Data: []byte(v.value)}
			if since2016 := math.Ceil(end/1000) - 1_451_606_400; ttl != 0 && since2016 <= math.MaxInt32 {
				row.ExpireTS = uint32(since2016)
			}
			rows[string(keys.Encode([]byte(c.row), []byte(sortKey)))] = row
			break
		}
	}
	return rows
}

// fill writes versions in three rounds and then deletes some. No cell expires within two hours of now.
func (m *hbaseModel) fill() {
	random := rand.New(rand.NewPCG(1, 2))
	var columns []hbaseColumn
	for i := range 128 {
		for _, family := range []string{"plain", "day", "kept", "mob"} {
			for _, qualifier := range []string{"", "a:b", "\x00\xff"} {
				columns = append(columns, hbaseColumn{string([]byte{byte(2 * i), 0, 0xff}), family, qualifier})
			}
		}
	}
	for _, age := range []int64{40 * hourMS, 30 * hourMS, 5 * hourMS} {
		m.command("flush") // so the last round stays in memory
		for i, c := range columns {
			if random.IntN(2) == 0 {
				ttl := []int64{0, 0, 0, hourMS, 10*hourMS + 1, 100 * hourMS}[random.IntN(6)]
				m.put(c, hbaseVersion{m.now - age - random.Int64N(hourMS), ttl, strings.Repeat(fmt.Sprint(i, "\xfe", age), random.IntN(30))})
			}
		}
	}
	for _, c := range columns {
		switch versions, n := m.columns[c], random.IntN(100); {
		case n < 10 && len(versions) > 0:
			m.command("delete-version %x %s %x %d", c.row, c.family, c.qualifier, versions[len(versions)-1].at)
			m.columns[c] = versions[:len(versions)-1]
		case n < 15:
			m.command("delete-column %x %s %x", c.row, c.family, c.qualifier)
			delete(m.columns, c)
		case n < 17:
			m.command("delete-family %x %s", c.row, c.family)
			maps.DeleteFunc(m.columns, func(d hbaseColumn, _ []hbaseVersion) bool { return d.row == c.row && d.family == c.family })
		case n < 18:
			m.command("delete-row %x", c.row)
			maps.DeleteFunc(m.columns, func(d hbaseColumn, _ []hbaseVersion) bool { return d.row == c.row })
		}
	}
	for i := range 1050 {
		m.put(hbaseColumn{"wide", "plain", fmt.Sprint(i)}, hbaseVersion{m.now, 0, "v"})
	}
	m.put(hbaseColumn{strings.Repeat("k", 10_000), "plain", "q"}, hbaseVersion{m.now, 0, "long key"})
	m.put(hbaseColumn{"large", "mob", "q"}, hbaseVersion{m.now, dayMS, strings.Repeat("v", set.MaxRowBytes-len("..largemob:q"))})
	lastExpiry := time.Date(2084, 1, 19, 3, 14, 7, 0, time.UTC).UnixMilli()
	m.put(hbaseColumn{"late", "plain", "last"}, hbaseVersion{m.now, lastExpiry - m.now, "expires"})
	m.put(hbaseColumn{"late", "plain", "after"}, hbaseVersion{m.now, lastExpiry - m.now + 1, "never expires"})
	m.put(hbaseColumn{"late", "day", "overflow"}, hbaseVersion{math.MaxInt64 - 1, 0, "never expires"})
	m.command("acl %x plain  %d %x", "secret", m.now, "v")
	m.columns[hbaseColumn{"secret", "plain", ""}] = []hbaseVersion{{m.now, 0, "v"}}
}

// countRows returns the number of hash keys, and that of rows with an expiry.
func countRows(rows table) (hashKeys, expiring int) {
	seen := map[string]bool{}
	for key, v := range rows {
		hashKey, _, _ := keys.Split([]byte(key))
		seen[string(hashKey)] = true
		if v.ExpireTS != never {
			expiring++
		}
	}
	return len(seen), expiring
}

// runInHBase runs commands of Fill.java on a real HBase, and stops it. It returns HBase's root folder and the commands' output.
func runInHBase(t *testing.T, commands string) (root, output string) {
	ctx, cancel := context.WithTimeout(t.Context(), clusterLimit)
	defer cancel()
	root = "file://" + t.TempDir()
	hbase, err := services.StartHBase(ctx, services.HBaseOptions{Dir: t.TempDir(), HeapBytes: 1 << 30, Properties: map[string]string{"hbase.rootdir": root}})
	must(t, err)
	defer func() { must(t, hbase.Close()) }()
	fill, err := hbase.Client(ctx, "Fill", testenv.ReadFile(t, "hbase/testdata/Fill.java"), strings.Fields(jvmOptions)...)
	must(t, err)
	fill.Stdin = strings.NewReader(commands)
	out, err := fill.CombinedOutput()
	if err != nil {
		t.Fatalf("fill the table: %v\n%s\nend of HBase's log:\n%s", err, out, hbase.Server.Tail(6000))
	}
	return root, string(out)
}

// TestFromHBase submits the example in spark/hbase for snapshots of a real HBase, and compares each dataset with a model.
func TestFromHBase(t *testing.T) {
	m := &hbaseModel{now: time.Now().UnixMilli(), columns: map[hbaseColumn][]hbaseVersion{}}
	m.fill()
	all, day := m.rows(""), m.rows("day")
	m.command("snapshot unflushed SKIPFLUSH\nsnapshot whole FLUSH\ncount")
	m.put(hbaseColumn{"too\xfflarge", "plain", "q"}, hbaseVersion{m.now, 0, strings.Repeat("v", set.MaxRowBytes+1-len("..too.largeplain:q"))})
	// The guide's way to stop writes. A snapshot of an enabled, read-only table hangs, because its regions cannot flush.
	m.command("disable\nread-only\nsnapshot frozen FLUSH\nenable\ncount\nrefused-put")
	root, output := runInHBase(t, m.commands.String())
	if rows, _ := countRows(all); !strings.Contains(output, fmt.Sprintf("counted %d rows and %d cells\n", rows, len(all))) {
		t.Fatalf("the model has %d rows and %d cells, but HBase says: %s", rows, len(all), output)
	}

	spark := installSpark(t)
	_, err := harness.Output(exec.CommandContext(t.Context(), "flock", "pom.xml", "mvn", "-q", "-B", "-ntp", "-Phbase", "-pl", "hbase", "package"))
	must(t, err)
	// Only Spark's shell scripts apply --driver-class-path, and this installation has none.
	lib, err := filepath.Glob(absolute(t, "hbase/target/lib/*.jar"))
	must(t, err)
	for _, jar := range lib {
		must(t, os.Symlink(jar, filepath.Join(spark.home, "jars", filepath.Base(jar))))
	}

	for _, c := range []struct {
		name, args string
		exit       int
		prints     []string
		rows       table
	}{
		{"all families", "--snapshot whole", 0, []string{
			"families read: [day, kept, mob, plain]\n", "limits.write_request_bytes: 1\n", "visibility label: 1\n", "never in Pegasus: 2\n",
		}, all},
		{"one family of a read-only table", "--snapshot frozen --family day", 0, []string{"families read: day of [day, kept, mob, plain]\n"}, day},
		{"cell too large", "--snapshot frozen", 1, []string{`row too\xFFlarge, column plain:q has 8388607 bytes`}, nil},
		{"snapshot without a flush", "--snapshot unflushed", 2, []string{"take one without SKIP_FLUSH"}, nil},
		{"unknown snapshot", "--snapshot other", 2, []string{"there is no snapshot other"}, nil},
		{"unknown family", "--snapshot whole --family other", 2, []string{"no family other, only [day, kept, mob, plain]"}, nil},
		{"unknown option", "--snapshot whole --families day", 2, []string{"unknown option --families", "usage:"}, nil},
		{"missing option", "", 2, []string{"--snapshot is missing", "usage:"}, nil},
		{"missing value", "--snapshot", 2, []string{"--snapshot needs a value", "usage:"}, nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			scratch, dataset := t.TempDir(), filepath.Join(t.TempDir(), "dataset")
			spark := *spark
			spark.t = t
			job := spark.start("job", "org.apache.spark.deploy.SparkSubmit", append([]string{
				"--master", "local[2]", "--conf", "spark.ui.enabled=false",
				"--jars", absolute(t, "connector/target/pegasus-spark.jar"), absolute(t, "hbase/target/pegasus-from-hbase.jar"),
				"--root", root, "--scratch", "file://" + scratch, "--table", "users", "--partitions", "4", "--to", "file://" + dataset,
			}, strings.Fields(c.args)...)...)
			select {
			case <-job.ended:
			case <-time.After(clusterLimit):
				t.Fatalf("the job still runs after %v", clusterLimit)
			}
			exit := 0
			if failure, ok := errors.AsType[*exec.ExitError](job.err); ok {
				exit = failure.ExitCode()
			}
			if exit != c.exit {
				t.Fatalf("the job exited with %d, want %d", exit, c.exit)
			}

			prints := c.prints
			if c.rows != nil {
				checkSet(t, "file://"+dataset, c.rows)
				verifySets(t, filepath.Dir(dataset))
				rows, expiring := countRows(c.rows)
				prints = append(prints, fmt.Sprintf("HBase cells (Pegasus rows): %d\nHBase rows (hash keys): %d\ncells that expire: %d\n",
					len(c.rows), rows, expiring))
				t.Logf("report: %d cells of %d rows, of which %d expire", len(c.rows), rows, expiring)
			} else if _, err := os.Stat(filepath.Join(dataset, set.ManifestName)); !errors.Is(err, os.ErrNotExist) {
				t.Errorf("the failed job left a dataset: %v", err)
			}
			for _, text := range prints {
				if !strings.Contains(testenv.ReadFile(t, job.log), text) {
					t.Errorf("the job did not print %q", text)
				}
			}
			if left, err := os.ReadDir(scratch); err != nil || len(left) > 0 {
				t.Errorf("the scratch folder has %v: %v", left, err)
			}
		})
	}
}
