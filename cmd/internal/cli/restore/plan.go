package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/restore"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/services/protection/recoverable"
)

// RestorePlan is what `pegasus restore start --dry-run` prints.
type RestorePlan struct {
	Backup     manifest.ID `json:"backup"`
	At         time.Time   `json:"at"` // when the rows are as they will be
	Moment     string      `json:"moment"`
	Cut        time.Time   `json:"cut"`
	Source     string      `json:"source"`
	SourceID   int32       `json:"source_id"`
	New        string      `json:"table"`
	Partitions int32       `json:"partitions"`
	Replicas   int32       `json:"replicas"`
	Rows       *uint64     `json:"rows"`  // null if the backup lacks a digest
	Bytes      int64       `json:"bytes"` // to read, at least: a partition may be read by several nodes
	Disk       int64       `json:"disk"`  // that all nodes need together while it runs
	Free       uint64      `json:"free"`  // that they have
	Seconds    float64     `json:"seconds"`

	Objects       int       `json:"objects"`
	Segments      int       `json:"segments"`
	Keys          []string  `json:"keys,omitempty"`
	VerifiedUntil time.Time `json:"verified_until,omitzero"`
	LastVerified  time.Time `json:"last_verified,omitzero"`
	Warnings      []string  `json:"warnings,omitempty"`

	logDisk     int64 // the log's share of Disk
	freeUnknown bool  // a node has not reported its disk, as just after a change of leader
}

func (p RestorePlan) Table() render.Table {
	needs := units.Plural(p.Objects, "object") + ", " + units.Plural(p.Segments, "log segment")
	if len(p.Keys) > 0 {
		needs += ", key " + strings.Join(p.Keys, " and ")
	}
	return render.Table{Rows: [][]string{
		{"backup", fmt.Sprintf("%s, table %s", p.Backup, p.Source)},
		{"point in time", p.Moment},
		{"needs", needs},
		{"read back", recoverable.VerifiedText(p.VerifiedUntil, p.LastVerified)},
		{"new table", fmt.Sprintf("%s, %s with %s", p.New, units.Plural(p.Partitions, "partition"), units.Plural(p.Replicas, "replica"))},
		{"rows in the backup", app.RowCount(p.Rows)},
		{"to read", units.Bytes(uint64(p.Bytes))},
		{"disk needed", fmt.Sprintf("%s of %s free", units.Bytes(uint64(p.Disk)), units.Bytes(p.Free))},
		{"time", "about " + time.Duration(p.Seconds*float64(time.Second)).Round(time.Second).String()},
	}}
}

const (
	// restoreRate is what a node is taken to read, write and compare per second, for the estimate.
	restoreRate = 32 << 20
	// downloadsPerNode is the most partitions that a node restores at a time.
	downloadsPerNode = 8
	// planWithin bounds the control plane's planning, which reads the index of every segment since the base.
	planWithin = 10 * time.Minute
)

// errNoPlan means that the control plane makes no plans for this caller, however often it is asked.
var errNoPlan = errors.New("the nodes' keys and the live history are not checked")

// askPlan returns the control plane's plan, which knows the nodes' keys and the live history.
func askPlan(ctx context.Context, a *app.App, c app.Cluster, spec *restore.Spec) (*restore.Outline, error) {
	defer a.Waiting("planning the restore")()
	ctx, cancel := context.WithTimeout(ctx, planWithin)
	defer cancel()
	switch o, err := routes.As[*restore.Spec, restore.Outline](admin.PlanRestoreRoute).Call(ctx, c, spec); {
	case err == nil:
		return &o, nil
	case admin.Refused(err, http.StatusNotFound):
		return nil, fmt.Errorf("%w, because the control plane runs an earlier release", errNoPlan)
	case admin.Refused(err, http.StatusForbidden):
		return nil, fmt.Errorf("%w, because you may not start this restore: %w", errNoPlan, err)
	default:
		return nil, fmt.Errorf("plan the restore: %w", err)
	}
}

// planHere plans with the folder as this machine sees it.
func planHere(ctx context.Context, c app.Cluster, s *store.Store, spec *restore.Spec) (*restore.Outline, error) {
	info, err := c.Info(ctx)
	if err != nil {
		return nil, err
	}
	tables, err := c.Tables(ctx, false)
	if err != nil {
		return nil, err
	}
	known := restore.Known{
		ClusterUUID: info.UUID, Tables: map[string]int32{}, Incarnations: map[int32]archive.Incarnation{}, OtherWriters: map[string]writers.Other{},
	}
	for _, t := range tables {
		known.Tables[t.Name], known.Incarnations[t.ID] = t.ID, archive.LiveIncarnation(info.Created.Unix(), t.Created.Unix())
		known.OtherWriters[t.Name] = t.OtherWriter
	}
	return spec.Outline(ctx, s, known), nil
}

// accept returns the refusal of an outline, or prints its warnings.
func accept(a *app.App, o *restore.Outline) error {
	switch {
	case o.Damaged:
		return errors.New(o.Refusal)
	case o.Refusal != "":
		return app.Preconditionf("%s", o.Refusal)
	}
	for _, w := range o.Warnings {
		fmt.Fprintf(a.Stderr, "pegasus: warning: %s\n", w)
	}
	return nil
}

// startRestore plans a restore, and starts it unless dryRun is set. Both refuse the same things.
func startRestore(ctx context.Context, a *app.App, c app.Cluster, spec *restore.Spec, dryRun, wait bool) error {
	o, err := askPlan(ctx, a, c, spec)
	if unchecked := err; errors.Is(unchecked, errNoPlan) {
		err = a.WithBackups(ctx, spec.From, func(s *store.Store) (err error) {
			o, err = planHere(ctx, c, s, spec)
			return err
		})
		if o == nil && !dryRun && !spec.Latest && spec.SourceID == 0 { // the nodes may reach what this machine does not
			return a.RunJob(ctx, c, restore.Kind, spec, wait)
		} else if o != nil {
			o.Warnings = append(o.Warnings, unchecked.Error())
		}
	}
	if err != nil {
		return err
	}
	if o.Refusal != "" && wait && (!spec.Latest || o.Folder != "") {
		return errors.New(o.Refusal) // with the status of a job that has failed, as scripts expect
	}
	if err := accept(a, o); err != nil {
		return err
	}
	p, err := estimate(ctx, c, spec, o)
	if err == nil && dryRun {
		err = a.Out.Print(p)
	}
	if err == nil {
		err = checkRoom(a, spec, &p)
	}
	if err != nil {
		return err
	} else if dryRun {
		return a.CheckJob(ctx, c, restore.Kind, fixed(*spec, o))
	}
	return a.RunJob(ctx, c, restore.Kind, fixed(*spec, o), wait)
}

// checkRoom refuses a restore whose base does not fit. The size of the log is only an upper bound:
// most of its writes may replace each other.
func checkRoom(a *app.App, spec *restore.Spec, p *RestorePlan) error {
	const short = "pegasus: warning: the nodes have too little free disk space if "
	switch base := uint64(p.Disk - p.logDisk); {
	case uint64(p.Disk) <= p.Free:
	case p.freeUnknown:
		fmt.Fprintln(a.Stderr, "pegasus: warning: it is unknown whether the restore fits: a node has not reported its disk yet")
	case len(spec.HashPrefix) > 0: // the estimate is for all rows
		fmt.Fprintln(a.Stderr, short+"the prefix matches most rows")
	case base <= p.Free:
		fmt.Fprintln(a.Stderr, short+"most writes in the log are to different rows")
	default:
		return app.Preconditionf("the nodes do not have enough free disk space for this restore: it needs %s, and they have %s",
			units.Bytes(base), units.Bytes(p.Free))
	}
	return nil
}

// fixed returns a spec that a leader of an earlier release carries out as planned, or refuses.
func fixed(spec restore.Spec, o *restore.Outline) *restore.Spec {
	if spec.Latest {
		spec.Latest, spec.AtMicros = false, o.UntilMicros
	}
	if spec.SourceID != 0 && spec.AtMicros == 0 {
		spec.Backup = o.Backup
	}
	return &spec
}

func estimate(ctx context.Context, c app.Cluster, spec *restore.Spec, o *restore.Outline) (RestorePlan, error) {
	p := RestorePlan{
		Backup: o.Backup, At: o.Backup.Time(), Cut: o.Backup.Time(), Moment: restore.Describe(o.Backup, o.Moment),
		Source: o.Source, SourceID: o.SourceID, New: spec.Table, Partitions: o.Partitions, Replicas: o.Replicas,
		Bytes: o.Bytes, logDisk: o.LogBytes * int64(o.Replicas+1),
		Objects: o.Objects, Segments: o.Segments, Keys: o.Keys,
		VerifiedUntil: o.VerifiedUntil, LastVerified: o.LastVerified, Warnings: o.Warnings,
	}
	if !o.RowsUnknown {
		p.Rows = &o.Rows
	}
	if o.Moment != nil {
		p.At = o.Moment.At.Time()
	}
	nodes, err := nodesFor(ctx, c, o.Source, p.Replicas)
	for _, n := range nodes {
		p.Free, p.freeUnknown = p.Free+n.FreeBytes, p.freeUnknown || n.DiskBytes == 0
	}
	p.Disk = baseDisk(o, len(nodes)) + p.logDisk
	p.Seconds = float64(p.Bytes) / float64(restoreRate*max(len(nodes), 1))
	return p, err
}

// baseDisk is the space for the replicas and the downloads. With more partitions, several nodes may fetch the same
// old one, but a node keeps only a few such downloads at a time.
func baseDisk(o *restore.Outline, nodes int) int64 {
	read := o.Bytes - o.LogBytes
	table := cmp.Or(o.TableBytes, read)
	return table*int64(o.Replicas) + max(table, min(read, int64(nodes)*downloadsPerNode*o.PartitionBytes))
}

// nodesFor returns the nodes that are alive, and refuses a table of a backup that is to have more replicas than that.
func nodesFor(ctx context.Context, c app.Cluster, table string, replicas int32) (alive []admin.Node, err error) {
	nodes, err := c.Nodes(ctx)
	if err != nil {
		return nil, err
	}
	for _, n := range nodes {
		if n.State == "alive" {
			alive = append(alive, n)
		}
	}
	if int(replicas) > len(alive) {
		return nil, app.Preconditionf("table %s needs %s, but the cluster has only %s: start more, or specify --replicas N", table, units.Plural(replicas, "replica"), units.Plural(len(alive), "live node"))
	}
	return alive, nil
}

// source finds the rows that a spec means, for this machine to read. It prefers the control plane's
// plan, if that is of the same folder.
func source(ctx context.Context, a *app.App, c app.Cluster, s *store.Store, spec *restore.Spec) (m *manifest.Manifest, want restore.Wanted, err error) {
	o, err := askPlan(ctx, a, c, spec)
	if errors.Is(err, errNoPlan) || err == nil && (o.Unreadable || o.Folder != s.Identity()) {
		if o, err = planHere(ctx, c, s, spec); err == nil && o.Moment != nil {
			o.Warnings = append(o.Warnings, "the control plane made no plan, for example because its nodes cannot read this folder. "+
				"This machine reads the log, and does not check whether the cluster has since lost some of those writes")
		}
	}
	if err != nil {
		return nil, want, err
	}
	if err := accept(a, o); err != nil {
		return nil, want, err
	}
	if m, err = s.Manifest(ctx, o.Backup); err != nil {
		return nil, want, err
	}
	want = restore.Wanted{Moment: o.Moment, HashPrefix: spec.HashPrefix}
	want.Table, err = app.BackedUpTable(m, o.Source)
	return m, want, err
}
