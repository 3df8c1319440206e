package bulkload

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/bulkload/intake"
	"github.com/pegasuskv/pegasus/bulkload/set"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/job"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/server/doctor"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
)

func newBulkloadCheckCmd(a *app.App) *cobra.Command {
	var table string
	cmd := &cobra.Command{
		Use: "check URL", Short: "Check whether a dataset can be loaded into a table now", Args: cobra.ExactArgs(1),
		Long: `Check a dataset and the cluster before a load: format, counts, key ranges, files, the
intended cluster, the table, running jobs, nodes and free space. The command changes nothing and
reads no rows. It exits with status 3 if the load would be rejected.`,
		Example: "  pegasus bulkload check hdfs://namenode:8020/loads/users --table users",
		RunE: func(cmd *cobra.Command, args []string) error {
			if err := remote.Check(args[0]); err != nil {
				return app.Usagef("%v", err)
			}
			return a.WithCluster(cmd, func(ctx context.Context, c app.Cluster) error { return bulkloadCheck(ctx, a, c, args[0], table) })
		},
	}
	cmd.Flags().StringVar(&table, "table", "", "`NAME` of the table to load into")
	_ = cmd.MarkFlagRequired("table") // the flag is there
	return cmd
}

func bulkloadCheck(ctx context.Context, a *app.App, c app.Cluster, url, table string) error {
	found := app.Findings{}
	add := func(check string, verdict doctor.Verdict, what, advice string) {
		found = append(found, doctor.Finding{Check: check, Verdict: verdict, Found: what, Advice: advice})
	}
	m, err := checkSet(ctx, a, url)
	if err != nil {
		add("set", doctor.Fail, err.Error(), "")
	} else {
		add("set", doctor.OK, fmt.Sprintf("load %s: %s in %s, %s", m.LoadID, units.Plural(m.Rows, "row"), units.Plural(m.Files(), "file"), units.Bytes(uint64(m.FileBytes()))), "")
	}
	t, err := app.FindTable(ctx, c, table)
	switch {
	case err != nil:
		add("table", doctor.Fail, err.Error(), "")
	case t.ReadOnly != "":
		add("table", doctor.Fail, "the table is read-only: "+t.ReadOnly, "")
	case m != nil && int(m.Table.PartitionCount) != t.Partitions:
		add("table", doctor.Warn, fmt.Sprintf("%s, but the dataset was built for %d", units.Plural(t.Partitions, "partition"), m.Table.PartitionCount),
			"the load works, but nodes read parts of the dataset more than once: rebuild it for this table")
	default:
		add("table", doctor.OK, units.Plural(t.Partitions, "partition"), "")
	}
	if m != nil && m.Table.Name != "" && m.Table.Name != table {
		add("name", doctor.Warn, fmt.Sprintf("the dataset was built for table %q, not for %q", m.Table.Name, table),
			"a load overwrites rows and cannot be undone: make sure that dataset and table are the right ones")
	}
	if err := checkCluster(ctx, c, m, &t, add); err != nil {
		return err
	}
	if err := a.Out.Print(found); err != nil {
		return err
	}
	if found.Has(doctor.Fail) {
		return app.Preconditionf("the dataset cannot be loaded now")
	}
	return nil
}

// checkSet reads the manifest, and looks whether all files are there.
func checkSet(ctx context.Context, a *app.App, url string) (*set.Manifest, error) {
	files, err := a.Storage().OpenExisting(ctx, url, nil)
	if err != nil {
		return nil, err
	}
	defer files.Close()
	m, err := set.Read(ctx, files)
	if err != nil {
		return nil, err
	}
	return m, checkFiles(ctx, files, m)
}

// checkFiles compares the sizes of files, which one listing tells.
func checkFiles(ctx context.Context, files blob.Store, m *set.Manifest) error {
	sizes := map[string]int64{}
	for info, err := range files.List(ctx, "") {
		if err != nil {
			return err
		}
		sizes[info.Name] = info.Bytes
	}
	var wrong []error
	for _, p := range m.Partitions {
		for _, f := range p.Files {
			if got, there := sizes[f.Name]; !there {
				wrong = append(wrong, fmt.Errorf("file %s is missing: copy the dataset again, or rebuild it", f.Name))
			} else if got != f.Bytes {
				wrong = append(wrong, fmt.Errorf("file %s has %d bytes, not %d: copy the dataset again, or rebuild it", f.Name, got, f.Bytes))
			}
		}
	}
	return errors.Join(wrong[:min(len(wrong), 10)]...)
}

// checkCluster looks at what does not depend on the set alone; m is nil if there is none that can be used.
func checkCluster(ctx context.Context, c app.Cluster, m *set.Manifest, t *admin.Table, add func(check string, verdict doctor.Verdict, what, advice string)) error {
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	if m != nil {
		if err := m.CheckCluster(info.UUID); err != nil {
			add("cluster", doctor.Fail, err.Error(), "")
		} else {
			add("cluster", doctor.OK, info.Name, "")
		}
	}
	jobs, err := app.JobsOf(ctx, c, jobKinds...)
	if err != nil {
		return err
	}
	busy := ""
	for _, j := range jobs {
		var spec intake.Spec
		if !j.Ended() && json.Unmarshal(j.Spec, &spec) == nil && spec.Table == t.Name {
			busy = j.ID
		}
		if m != nil && j.Phase == string(job.Done) {
			if err := intake.CheckRepeat(m, t.ID, j.Data); err != nil {
				add("load id", doctor.Fail, err.Error(), "")
			}
		}
	}
	if busy != "" {
		add("jobs", doctor.Fail, "job "+busy+" is loading into this table", "pegasus job watch "+busy)
	} else {
		add("jobs", doctor.OK, "no other load into this table", "")
	}
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return err
	}
	checkNodes(nodes, m, t, add)
	return nil
}

func checkNodes(nodes []admin.Node, m *set.Manifest, t *admin.Table, add func(check string, verdict doctor.Verdict, what, advice string)) {
	versions := map[string]bool{}
	dead := []string(nil)
	alive := 0
	for i := range nodes {
		n := &nodes[i]
		if n.State != "alive" {
			dead = append(dead, fmt.Sprint(n.ID))
			continue
		}
		alive++
		versions[n.Version] = true
	}
	switch {
	case len(dead) > 0:
		add("nodes", doctor.Warn, "not alive: "+strings.Join(dead, ", "), "their replicas will have to catch up later: see pegasus node ls")
	case len(versions) > 1:
		add("nodes", doctor.Warn, fmt.Sprintf("the nodes run %d different versions", len(versions)), "complete the upgrade first")
	default:
		add("nodes", doctor.OK, fmt.Sprintf("%d alive", alive), "")
	}
	if m == nil || alive == 0 {
		return
	}
	need := uint64(m.FileBytes()) * uint64(max(1, t.Replicas)) / uint64(alive)
	var full []string
	for i := range nodes {
		if n := &nodes[i]; n.State == "alive" && n.DiskBytes > 0 && n.FreeBytes < need+n.DiskBytes/20 {
			full = append(full, fmt.Sprintf("node %d has %s free", n.ID, units.Bytes(n.FreeBytes)))
		}
	}
	what := fmt.Sprintf("about %s on each node", units.Bytes(need))
	if len(full) > 0 {
		add("space", doctor.Fail, what+", and "+strings.Join(full, ", "), "free disk space, or add nodes")
		return
	}
	add("space", doctor.OK, what, "")
}
