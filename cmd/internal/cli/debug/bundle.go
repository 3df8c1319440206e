package debug

import (
	"archive/zip"
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io/fs"
	"os"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/spf13/cobra"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/redact"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
	"github.com/pegasuskv/pegasus/internal/shared/health"
)

const (
	// nodesAtOnce bounds the nodes that are read at a time.
	nodesAtOnce = 16
	// partTimeout bounds each request, so that an outage delays the bundle only a little.
	partTimeout = 10 * time.Second
)

// bundle is an archive that is being written, and what `pegasus debug bundle` prints of it.
type bundle struct {
	File    string   `json:"file"`
	Files   int      `json:"files"`
	Missing []string `json:"missing"` // what could not be collected, and why

	mu  sync.Mutex // guards Files, Missing and what follows
	zip *zip.Writer
	err error // of the first write that failed
}

func (b *bundle) Table() render.Table {
	t := render.Table{Rows: [][]string{{"wrote", fmt.Sprintf("%s, with %s", b.File, units.Plural(b.Files, "file"))}}}
	for _, what := range b.Missing {
		t.Rows = append(t.Rows, []string{"missing", what})
	}
	return t
}

func newBundleCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "bundle [FILE]",
		Short: "Collect the state of a running cluster into one zip file",
		Long: `Collect every node's status, configuration, metrics, traffic, recent log, goroutines and profiles,
and the cluster's health, tables, partitions, events, jobs and links. Nodes are asked directly, so it
works without a quorum. What could not be collected is listed, also in the archive's missing.txt.

The archive holds no secrets, keys or values. It does hold the names of tables, hosts and principals.
On a secured cluster, logs and profiles need the role admin. FILE defaults to pegasus-TIME.zip.`,
		Example: "  pegasus debug bundle\n  pegasus debug bundle incident.zip --cpu-profile 0s",
		Args:    cobra.MaximumNArgs(1),
	}
	profile := cmd.Flags().Duration("cpu-profile", 5*time.Second, "length of each node's CPU profile; 0s takes none")
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		if *profile < 0 || *profile > 50*time.Second {
			return app.Usagef("--cpu-profile %s: want 0s to 50s", *profile)
		}
		b := &bundle{File: cmp.Or(strings.Join(args, ""), time.Now().UTC().Format("pegasus-20060102T150405.zip")), Missing: []string{}}
		file, err := os.OpenFile(b.File, os.O_WRONLY|os.O_CREATE|os.O_EXCL, 0o600)
		if errors.Is(err, fs.ErrExist) {
			return app.Preconditionf("%s exists: choose another name", b.File)
		} else if err != nil {
			return app.Preconditionf("%w: choose a FILE in a directory that you can write to", err)
		}
		b.zip = zip.NewWriter(file)
		done := a.Waiting("collecting")
		b.collect(ctx, c, a.Client.Meta, *profile)
		done()
		if b.Files == 0 {
			b.err = fmt.Errorf("nothing could be collected:\n%s", strings.Join(b.Missing, "\n"))
		}
		b.add("missing.txt", []byte(strings.Join(append(b.Missing, ""), "\n")), nil)
		if err := errors.Join(b.err, ctx.Err(), b.zip.Close(), file.Close()); err != nil {
			return errors.Join(err, os.Remove(b.File))
		}
		return a.Out.Print(b)
	})
	return cmd
}

// add writes a file, or notes why there is none.
func (b *bundle) add(name string, content []byte, err error) {
	b.mu.Lock()
	defer b.mu.Unlock()
	if err != nil {
		b.Missing = append(b.Missing, name+": "+strings.ReplaceAll(redact.Secrets(err.Error()), "\n", "; "))
		return
	}
	w, err := b.zip.CreateHeader(&zip.FileHeader{Name: name, Method: zip.Deflate, Modified: time.Now()})
	if err == nil {
		_, err = w.Write(content)
	}
	b.Files, b.err = b.Files+1, cmp.Or(b.err, err)
}

func (b *bundle) collect(ctx context.Context, c app.Cluster, metas []string, profile time.Duration) {
	var parts sync.WaitGroup
	for name, read := range map[string]func(context.Context) (any, error){
		"health": func(ctx context.Context) (any, error) {
			survey, err := health.TakeSurvey(ctx, c)
			if err != nil {
				return nil, err
			}
			return diagnosis.Health(ctx, survey, c), nil
		},
		"info":       func(ctx context.Context) (any, error) { return c.Info(ctx) },
		"nodes":      func(ctx context.Context) (any, error) { return c.Nodes(ctx) },
		"tables":     func(ctx context.Context) (any, error) { return c.Tables(ctx, true) },
		"partitions": func(ctx context.Context) (any, error) { return c.Partitions(ctx, "") },
		"events":     func(ctx context.Context) (any, error) { return c.Events(ctx, admin.EventQuery{}) },
		"jobs":       func(ctx context.Context) (any, error) { return c.Jobs(ctx) },
		"schedules":  func(ctx context.Context) (any, error) { return c.Schedules(ctx) },
		"links":      func(ctx context.Context) (any, error) { return c.Links(ctx) },
		"feeds":      func(ctx context.Context) (any, error) { return c.Feeds(ctx) },
		"streams":    func(ctx context.Context) (any, error) { return c.Streams(ctx) },
	} {
		parts.Go(func() {
			ctx, cancel := context.WithTimeout(ctx, partTimeout)
			defer cancel()
			var content []byte
			answer, err := read(ctx)
			if err == nil {
				content, err = json.Marshal(answer)
			}
			if err == nil {
				content, err = scrubJSON(content)
			}
			b.add("cluster/"+name+".json", content, err)
		})
	}
	var nodes errgroup.Group
	nodes.SetLimit(nodesAtOnce)
	for id, addrs := range b.findNodes(ctx, c, metas) {
		nodes.Go(func() error { b.collectNode(ctx, c, id, addrs, profile); return nil })
	}
	_ = nodes.Wait() // failures are in Missing
	parts.Wait()
	slices.Sort(b.Missing)
}

func fetch(ctx context.Context, c app.Cluster, addr, path string, longer time.Duration) ([]byte, error) {
	ctx, cancel := context.WithTimeout(ctx, partTimeout+longer)
	defer cancel()
	return c.Fetch(ctx, addr, path)
}

// findNodes returns the addresses of each node, as the members remember them and the control plane,
// if there is one, lists them.
func (b *bundle) findNodes(ctx context.Context, c app.Cluster, metas []string) map[uint32][]string {
	answers, errs := make([][]admin.KnownNode, len(metas)), make([]error, len(metas))
	var calls sync.WaitGroup
	for i, addr := range metas {
		calls.Go(func() {
			var body []byte
			if body, errs[i] = fetch(ctx, c, addr, admin.KnownNodesPath, 0); errs[i] == nil {
				errs[i] = json.Unmarshal(body, &answers[i])
			}
		})
	}
	calls.Wait()
	known := slices.Concat(answers...)
	if len(known) == 0 { // as in earlier releases
		ctx, cancel := context.WithTimeout(ctx, partTimeout)
		defer cancel()
		nodes, err := c.Nodes(ctx)
		if err != nil {
			b.add("nodes/", nil, errors.Join(errs...))
		}
		for _, n := range nodes {
			known = append(known, admin.KnownNode{Node: n.ID, Data: n.Addr})
		}
	}
	found := map[uint32][]string{}
	for _, n := range known {
		if addr := cmp.Or(n.Data, n.Meta); addr != "" && !slices.Contains(found[n.Node], addr) {
			found[n.Node] = append(found[n.Node], addr)
		}
	}
	return found
}

func (b *bundle) collectNode(ctx context.Context, c app.Cluster, id uint32, addrs []string, profile time.Duration) {
	dir := fmt.Sprintf("nodes/%d/", id)
	var errs []error
	answering := slices.DeleteFunc(addrs, func(addr string) bool {
		status, err := c.Probe(ctx, addr)
		if err == nil && status.Node != id && status.Node != 0 {
			err = fmt.Errorf("node %d answers at its address %s", status.Node, addr)
		}
		errs = append(errs, err)
		return err != nil
	})
	if len(answering) == 0 {
		b.add(dir, nil, errors.Join(errs...))
		return
	}
	asIs := func(content []byte) ([]byte, error) { return content, nil }
	text := func(content []byte) ([]byte, error) { return []byte(redact.Secrets(string(content))), nil }
	type page struct {
		file, path string
		clean      func([]byte) ([]byte, error)
	}
	pages := []page{
		{"status.json", admin.StatusPath, scrubJSON}, {"version.json", "/version", asIs}, {"config.json", "/configs", text},
		{"metrics.txt", "/metrics", text}, {"log.txt", admin.RecentLogPath, asIs}, // the node has redacted its log
		{"goroutines.txt", "/debug/pprof/goroutine?debug=1", asIs}, // without arguments, which could show data
		{"heap.pprof", "/debug/pprof/heap", asIs},
	}
	if seconds := int((profile + time.Second - 1) / time.Second); seconds > 0 {
		pages = append(pages, page{"cpu.pprof", fmt.Sprintf("/debug/pprof/profile?seconds=%d", seconds), asIs})
	}
	for _, addr := range answering { // only a data listener has it
		if content, err := fetch(ctx, c, addr, admin.TrafficPath+"?history=true", 0); err == nil {
			b.add(dir+"traffic.json", content, nil)
			break
		}
	}
	for _, p := range pages {
		content, err := fetch(ctx, c, answering[0], p.path, profile)
		if err == nil {
			content, err = p.clean(content)
		}
		b.add(dir+p.file, content, err)
	}
}

// withheld are the JSON fields that belong to a feature, and may hold keys or their prefixes.
var withheld = []string{"spec", "data", "config", "carries", "cursor"}

// scrubJSON removes those fields, and keys, values and secrets from all texts.
func scrubJSON(content []byte) ([]byte, error) {
	var value any
	decoder := json.NewDecoder(bytes.NewReader(content))
	decoder.UseNumber()
	if err := decoder.Decode(&value); err != nil {
		return nil, err
	}
	return json.MarshalIndent(scrub(value), "", "  ")
}

func scrub(value any) any {
	switch v := value.(type) {
	case string:
		return redact.Rows(v)
	case []any:
		for i := range v {
			v[i] = scrub(v[i])
		}
	case map[string]any:
		for name, field := range v {
			v[name] = scrub(field)
			if slices.Contains(withheld, name) {
				v[name] = redact.Mark
			}
		}
	}
	return value
}
