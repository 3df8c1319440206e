package main

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"os"
	"os/exec"
	"path/filepath"
	"strings"
	"time"

	"github.com/segmentio/kafka-go"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/counter"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
	"github.com/pegasuskv/pegasus/internal/testenv/linksfile"
)

// The fixtures of cluster version 3 add the data directories of a witness, and of a site that has outlived
// its peer. Each of its tables has a link of the same name, which began with the peer as the writer.
const (
	survivorName, survivorID = "south", 4
	lostName, lostID         = "north", 3
	witnessDir               = "witness"

	switchedTable = "switched" // has a witness, a counter and the row feeds
	failedTable   = "failed"
	standbyTable  = "standby"

	counterKey    = "views"
	revokedSerial = "1f"
	scheduledDir  = "scheduled" // a schedule's backup, archive and table list

	// These replace the addresses in the stored links, because nothing can listen on port 0.
	nowhere, noWitness = "127.0.0.1:0", "localhost:0"
)

// rowFormats name the feeds of switchedTable, and their formats.
var rowFormats = []string{"flat", "connect"}

// version3 is what the release served at the survivor.
type version3 struct {
	Rows    rows // of switchedTable
	Counter int64
	Feeds   map[string][]keyed // by format
	Events  json.RawMessage
}

// keyed is a Kafka record.
type keyed struct{ Key, Value []byte }

func survivorLinks(broker, witness string, lost, survivor *harness.Cluster) *linksfile.File {
	f := linksfile.New(broker, lost.Entry(), survivor.Entry())
	f.Witness = witness
	f.Link(linksfile.Link{Table: switchedTable, Direction: "standby", Keys: "fence: strict, witness: third, group: shop"})
	f.Link(linksfile.Link{Table: failedTable, Direction: "standby"})
	f.Link(linksfile.Link{Table: standbyTable, Direction: "standby"})
	return f
}

func withRowFeeds(f *linksfile.File) *linksfile.File {
	for _, format := range rowFormats {
		f.Feed(linksfile.Feed{Name: format, Table: switchedTable, From: survivorName, Keys: "resolved: 1s, format: " + format})
	}
	return f
}

// readdress replaces addresses, given in pairs, in a site's links, feeds and pair. A links file cannot name nowhere.
func readdress(ctx context.Context, s *harness.Cluster, pairs ...string) error {
	control := controlOf(s)
	remotes, err1 := control.Remotes(ctx)
	links, err2 := control.Links(ctx)
	feeds, err3 := control.Feeds(ctx)
	pair, err4 := admin.PairOf(ctx, control)
	text, err5 := json.Marshal(map[string]any{"remotes": remotes, "links": links, "feeds": feeds, "pair": pair})
	var set admin.LinkSet // takes only the definitions
	if err := errors.Join(err1, err2, err3, err4, err5, json.Unmarshal([]byte(strings.NewReplacer(pairs...).Replace(string(text))), &set)); err != nil {
		return err
	}
	_, err := control.ApplyLinks(ctx, set)
	return err
}

// startWitness runs a witness on a data directory, and returns its address.
func startWitness(ctx context.Context, p *harness.Process, binary, dir, log string, flags ...string) (string, error) {
	addr, err := testenv.ReserveAddr()
	if err == nil {
		err = p.Exec("the witness", log, exec.CommandContext(ctx, binary, append([]string{"witness", "--data-dir", dir, "--listen", addr}, flags...)...))
	}
	if err != nil {
		return "", err
	}
	return addr, p.Await(ctx, 20*time.Millisecond, func() error {
		_, _, err := harness.Request(ctx, http.MethodGet, "http://"+addr+"/healthz", nil) // a listener with TLS answers 400
		return err
	})
}

func (r *recorder) playVersion3() {
	south, err1 := harness.OneNode(r.east.Binary, r.scratch, survivorName, survivorID)
	north, err2 := harness.OneNode(r.east.Binary, r.scratch, lostName, lostID)
	if r.err = cmp.Or(r.err, err1, err2); r.err != nil {
		return
	}
	var witness harness.Process
	defer witness.Kill()
	defer south.Kill()
	defer north.Kill()
	file := filepath.Join(r.scratch, "sites.yaml")
	var addr string
	addr, r.err = startWitness(r.ctx, &witness, south.Binary, filepath.Join(r.dir, witnessDir), filepath.Join(r.scratch, "witness.log"))
	for _, s := range []*harness.Cluster{north, south} {
		r.do(func() error { return s.Start(r.ctx) })
		for _, name := range []string{switchedTable, failedTable, standbyTable} {
			r.retry(s, "table", "create", name, "--partitions", fmt.Sprint(partitions))
		}
	}
	r.do(func() error {
		return withRowFeeds(survivorLinks(r.broker, addr, north, south)).Write(file)
	})
	r.retry(north, "link", "apply", "-f", file, "--all")
	r.retry(south, "site", "status", "--group", "shop") // the other links have no witness
	r.retry(south, "link", "status")
	r.count(north, 100)
	r.retry(south, "link", "switch", switchedTable, "--to", survivorName)
	v := &version3{Counter: r.count(south, 20), Feeds: map[string][]keyed{}}
	v.Rows = r.scanAt(south, switchedTable)
	for _, format := range rowFormats {
		r.do(func() (err error) { v.Feeds[format], err = awaitRowFeed(r.ctx, r.broker, format, v.Rows); return err })
	}
	r.retry(south, "security", "revoke", grantee, "--serial", revokedSerial)
	r.schedule(south)

	north.Kill()
	r.retry(south, "link", "failover", failedTable, "--yes")
	r.do(func() error {
		return readdress(r.ctx, south, north.Nodes[0].Meta, nowhere, addr, noWitness, r.broker, nowhere)
	})
	r.do(func() error { return south.Run(r.ctx, &v.Events, "events") })
	south.Kill()
	r.do(func() error { return os.Rename(south.Nodes[0].DataDir, filepath.Join(r.dir, survivorName)) })
	r.contents.Version3 = v
}

// retry repeats a command until it succeeds.
func (r *recorder) retry(s *harness.Cluster, args ...string) {
	r.do(func() error { return eventually(r.ctx, s, args...) })
}

func eventually(ctx context.Context, s *harness.Cluster, args ...string) error {
	return testenv.Retry(ctx, 2*time.Minute, func(ctx context.Context) error { return s.Run(ctx, nil, args...) })
}

// schedule fills scheduledDir, and then makes the site forget the folder.
func (r *recorder) schedule(s *harness.Cluster) {
	url := "file://" + filepath.Join(r.dir, scheduledDir)
	r.retry(s, "backup", "schedule", "set", "yearly", "--cron", "0 0 1 7 *", "--cluster", "--archive", "--to", url, "--wait")
	r.retry(s, "restore", "start", "--table", "copy", "--source", switchedTable, "--from", url, "--at", "latest", "--dry-run")
	r.retry(s, "backup", "schedule", "rm", "yearly")
	r.retry(s, "archive", "stop", "--all", "--to", url)
}

// count gives a site's part of the counter a row of each kind, and deletes another row. It returns the
// counter's value.
func (r *recorder) count(s *harness.Cluster, n int64) (value int64) {
	r.retry(s, "kv", "set", switchedTable, s.Name, "deleted", "soon")
	r.do(func() error {
		return s.WithTable(r.ctx, switchedTable, func(t *client.Table) (err error) {
			c := counter.New(t, []byte(counterKey))
			failed := errors.Join(c.Add(r.ctx, n), c.Reset(r.ctx), c.Add(r.ctx, n), c.Add(r.ctx, -3), t.Delete(r.ctx, []byte(s.Name), []byte("deleted")))
			value, err = c.Value(r.ctx)
			return errors.Join(failed, err)
		})
	})
	return value
}

// awaitRowFeed returns the records of one of rowFormats once they rebuild the rows.
func awaitRowFeed(ctx context.Context, broker, format string, want rows) (records []keyed, _ error) {
	err := testenv.Retry(ctx, 2*time.Minute, func(ctx context.Context) error {
		known, err := kafka.LookupPartitions(ctx, "tcp", broker, "pegasus.feed."+format)
		records = nil
		for _, p := range known {
			err = errors.Join(err, eachMessage(ctx, broker, p.Topic, p.ID, func(m kafka.Message) { records = append(records, keyed{m.Key, m.Value}) }))
		}
		return cmp.Or(err, checkRowFeed(records, format, want))
	})
	return records, err
}

// checkRowFeed consumes a flat or Connect feed as a program written against its first release does.
func checkRowFeed(records []keyed, format string, want rows) error {
	got := rows{}
	for _, record := range records {
		var row struct {
			HashKey []byte `json:"hash_key"`
			SortKey []byte `json:"sort_key"`
			Value   []byte
		}
		var into any = &row
		if format == "connect" {
			into = &struct{ Payload any }{&row}
		}
		if err := json.Unmarshal(record.Key, into); err != nil {
			return err
		}
		delete(got, rowKey(row.HashKey, row.SortKey))
		if len(record.Value) == 0 {
			continue
		}
		if err := json.Unmarshal(record.Value, into); err != nil {
			return err
		}
		got.put(client.Row{HashKey: row.HashKey, SortKey: row.SortKey, Value: row.Value})
	}
	return compare(got, want)
}
