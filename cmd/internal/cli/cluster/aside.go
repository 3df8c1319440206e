package cluster

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net/http"
	"os"
	"slices"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/storage/saved"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// withLosses returns the partitions of a table that have replicas set aside, or lost key ranges.
func withLosses(ctx context.Context, c app.Cluster, table string) ([]admin.Partition, error) {
	if table == "" {
		return nil, app.Usagef("the table name is empty")
	}
	list, err := c.Partitions(ctx, table)
	list = slices.DeleteFunc(list, func(p admin.Partition) bool { return len(p.Aside)+len(p.Uncompared)+p.LostRanges == 0 })
	if err == nil && len(list) == 0 {
		err = app.Preconditionf("table %s has no replica that is set aside: see pegasus partition ls %[1]s", table)
	}
	return list, err
}

const (
	notCompared = "the replica is still being compared with its leader: wait some seconds"
	liveDown    = "cannot read the live table to compare with: see pegasus cluster health"
)

func newSaveAsideCmd(a *app.App) *cobra.Command {
	var to string
	cmd := &cobra.Command{
		Use:   "save-aside TABLE",
		Short: "Save the rows in which the replicas that are set aside differ from the table",
		Long: `Compare the replicas of a table that are set aside with the live table, and write their differing
rows to a new file, as JSON Lines. The file also has the old values of rows that clients have changed
or deleted since. The command changes nothing in the cluster. If it cannot read a replica, it saves the
others and exits with status 1. For a table that health calls unknown_ID, it saves all rows.
See docs/runbooks/damage.md.`,
		Example: "  pegasus partition save-aside users --to missing.jsonl",
		Args:    cobra.ExactArgs(1),
	}
	cmd.Flags().StringVar(&to, "to", "", "`FILE` to create")
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		if _, err := os.Lstat(to); to == "" || !errors.Is(err, fs.ErrNotExist) {
			return app.Usagef("--to %q: name a file that does not exist yet", to)
		}
		partial := fmt.Sprintf("%s.%d.partial", to, os.Getpid())
		defer os.Remove(partial)
		list, err := saveAside(ctx, a, c, args[0], partial)
		if err != nil {
			return err
		}
		missed := list.missed()
		if err := os.Rename(partial, to); err != nil && (missed == nil || !errors.Is(err, fs.ErrNotExist)) {
			return errors.Join(err, missed)
		}
		return errors.Join(a.Out.Print(list), missed)
	})
	return cmd
}

func saveAside(ctx context.Context, a *app.App, c app.Cluster, table, path string) (list savedList, _ error) {
	partitions, err := withLosses(ctx, c, table)
	if u, ok := unknownTable(ctx, c, table, err); ok {
		return saveUnknown(ctx, a, c, u, path)
	} else if err != nil {
		return nil, err
	}
	live, err := c.Open(ctx, table)
	if err != nil {
		return nil, err
	}
	all, err := c.Partitions(ctx, table)
	if err != nil {
		return nil, err
	}
	if i := slices.IndexFunc(all, lacksReplicas); i >= 0 {
		a.Warn(fmt.Sprintf("partition %s has no replica left to compare with, so ALL rows of the replicas that are set aside are saved", all[i].ID()))
		live = nil
	}
	var saving []int32
	for _, p := range partitions {
		for _, aside := range p.Aside {
			if !aside.Gone {
				saving = append(saving, aside.Of(p.ID()).Partition.Index)
			}
		}
	}
	bar := a.Progress("comparing rows", 0)
	defer bar.Done()
	listed := map[string]bool{} // a child and its parent may both list a replica
	for _, p := range partitions {
		for _, node := range p.Uncompared {
			list = append(list, savedReplica{Partition: p.ID().String(), Node: node, Error: notCompared})
		}
		down := false // each further replica would wait for the same timeout
		for _, aside := range p.Aside {
			name := fmt.Sprint(aside.Of(p.ID()), aside.Node)
			if listed[name] {
				continue
			}
			listed[name] = true
			ask := func(ctx context.Context, q *salvage.Query) (*salvage.Answer, error) {
				return c.Readable(ctx, aside.Addr, q)
			}
			one := savedReplica{Partition: aside.Of(p.ID()).Partition.String(), Node: aside.Node}
			replica := []salvage.Copy{{Replica: aside.Of(p.ID()), Ask: ask}}
			if aside.Gone {
				one.Error = "the node no longer has it, or lacks its data directory: bring back its disk"
			} else if down {
				one.Error = liveDown
			} else if one.Differences, err = saved.Differing(ctx, replica, saving, live, path, bar.Add); err != nil {
				one.Error = unread(err)
				if down = errors.Is(err, saved.ErrLiveTable); down && ctx.Err() == nil {
					one.Error = liveDown
					a.Warn(fmt.Sprintf("skipping partition %s: %v", p.ID(), err))
				}
			}
			if ctx.Err() != nil {
				return nil, context.Cause(ctx)
			}
			list = append(list, one)
		}
	}
	if len(list) == 0 {
		return nil, app.Preconditionf("the replicas of table %s are not set aside yet: repeat in some seconds", table)
	}
	return list, nil
}

func lacksReplicas(p admin.Partition) bool {
	return p.Recovery != nil && p.Recovery.Member == 0 && !p.Recovery.Pending
}

// saveUnknown merges the replicas of each partition. Those of different epochs have different histories.
func saveUnknown(ctx context.Context, a *app.App, c app.Cluster, u admin.UnknownTable, path string) (list savedList, _ error) {
	var saving []int32
	for _, r := range u.Replicas {
		saving = append(saving, r.Index)
	}
	bar := a.Progress("saving rows", 0)
	defer bar.Done()
	for rest := u.Replicas; len(rest) > 0 && ctx.Err() == nil; {
		first := rest[0]
		alike := func(r admin.UnknownReplica) bool { return r.Index == first.Index && r.Epoch == first.Epoch }
		var copies []salvage.Copy
		for _, r := range rest {
			if alike(r) {
				copies = append(copies, salvage.Copy{Replica: r.Of(u.ID), Ask: func(ctx context.Context, q *salvage.Query) (*salvage.Answer, error) {
					q.Any = true // it runs, so that a control plane with the right disks can still use it
					return c.Readable(ctx, r.Addr, q)
				}})
			}
		}
		rows, err := saved.Differing(ctx, copies, saving, nil, path, bar.Add)
		one := savedReplica{Partition: first.Of(u.ID).Partition.String(), Node: first.Node, Differences: rows}
		if err != nil {
			one.Error = unread(err)
		} else if rows.UnreadableRanges > 0 {
			one.Error = "some keys are unreadable: start any other node that has the partition"
		}
		list, rest = append(list, one), slices.DeleteFunc(rest, alike)
	}
	return append(list, list.absent(u.ID, saving)...), context.Cause(ctx)
}

func unread(err error) string { return err.Error() + "; check that the node is up" }

// absent lists the partitions of an unknown table that no node reports.
func (l savedList) absent(table int32, reported []int32) (list savedList) {
	var count int32
	for _, r := range l {
		count = max(count, r.Partitions)
	}
	if count == 0 && l.missed() == nil {
		return savedList{{Partition: fmt.Sprintf("%d.*", table), Error: "no replica can read the partition count: start every node that may have the table"}}
	}
	for index := range count {
		if !slices.Contains(reported, index) {
			id := keys.PartitionID{Table: table, Index: index}
			list = append(list, savedReplica{Partition: id.String(), Error: "no node reports a replica: start every node that may have one"})
		}
	}
	return list
}

type savedReplica struct {
	Partition string `json:"partition"`
	Node      uint32 `json:"node"` // 0 if none has the partition
	saved.Differences
	Error string `json:"error,omitempty"` // why some or all of its rows were not saved
}

type savedList []savedReplica

// missed names the replicas that were not read to their end, and is nil without any.
func (l savedList) missed() error {
	var lines []string
	for _, r := range l {
		if r.Node == 0 {
			lines = append(lines, fmt.Sprintf("partition %s: %s", r.Partition, r.Error))
		} else if r.Error != "" {
			lines = append(lines, fmt.Sprintf("partition %s on node %d: %s", r.Partition, r.Node, r.Error))
		}
	}
	if len(lines) == 0 {
		return nil
	}
	return fmt.Errorf("could not save %d of %s:%s\nthen repeat with another file: discard-aside would LOSE their rows",
		len(lines), units.Plural(len(l), "replica"), indented(lines))
}

func indented(lines []string) string { return "\n  " + strings.Join(lines, "\n  ") }

func (l savedList) Table() render.Table {
	t := render.Table{Columns: []string{"PARTITION", "NODE", "ROWS", "SAVED", "UNREADABLE RANGES", "RESULT"}, Right: []int{2, 3, 4}}
	for _, r := range l {
		result := "done"
		if r.Error != "" {
			result = "FAILED"
		}
		t.Rows = append(t.Rows, []string{r.Partition, fmt.Sprint(r.Node), fmt.Sprint(r.Rows), fmt.Sprint(r.Saved), fmt.Sprint(r.UnreadableRanges), result})
	}
	return t
}

func newDiscardAsideCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "discard-aside TABLE",
		Short: "Delete the replicas of a table that are set aside, and forget its lost key ranges",
		Long: `Delete the replicas of a table that are set aside, and forget its lost key ranges. Rows that only
those replicas have are LOST, so run save-aside and restore rows --lost first.

Without --unmerged, the command changes nothing if a replica has writes that its partition lacks, or
other rows than the rest. See docs/runbooks/damage.md.`,
		Example: "  pegasus partition discard-aside users",
		Args:    cobra.ExactArgs(1),
	}
	dryRun, yes := app.DryRunFlag(cmd), app.YesFlag(cmd)
	unmerged := cmd.Flags().Bool("unmerged", false, "also delete replicas with missing writes or other rows, which no merge has read")
	cmd.RunE = a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
		list, err := withLosses(ctx, c, args[0])
		if u, ok := unknownTable(ctx, c, args[0], err); ok {
			if !*unmerged {
				return app.Preconditionf("nodes %v may have the only copy of table %s: run pegasus partition save-aside %[2]s --to FILE, then add --unmerged", u.Nodes, u.Name())
			}
			what := fmt.Sprintf("discard all replicas of table %s, on nodes %v and on any that return", u.Name(), u.Nodes)
			return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error {
				if err := a.Confirm(ctx, *yes, what+", and LOSE its rows", u.Name()); err != nil {
					return err
				}
				return discardAside(ctx, c, admin.Partition{TableID: u.ID})
			})
		}
		if err != nil {
			return err
		}
		if i := slices.IndexFunc(list, func(p admin.Partition) bool { return len(p.Uncompared) > 0 }); i >= 0 {
			return app.Preconditionf("nothing was discarded: partition %s on node %d: %s, and repeat", list[i].ID(), list[i].Uncompared[0], notCompared)
		}
		lost, err := admin.LostRangesRoute.Call(ctx, c, nil)
		if err != nil {
			return err
		}
		lines, guarded := discarding(list, lost.Partitions)
		fmt.Fprintf(a.Stderr, "to be discarded:%s\n", indented(lines))
		if guarded > 0 && !*unmerged {
			return app.Preconditionf("%s may have the only copy of some rows: run pegasus partition save-aside %s --to FILE, then add --unmerged",
				units.Plural(guarded, "replica"), args[0])
		}
		what := fmt.Sprintf("discard the set-aside replicas and lost key ranges in %s of table %s", units.Plural(len(list), "partition"), args[0])
		return a.Request(ctx, c, *dryRun, what, func(ctx context.Context) error {
			err := a.Confirm(ctx, *yes, what+", and LOSE the rows that only those replicas have", args[0])
			for i := 0; err == nil && i < len(list); i++ {
				err = discardAside(ctx, c, list[i])
			}
			return err
		})
	})
	return cmd
}

// unknownTable looks for a name among the tables that the control plane has lost, if its lookup has failed.
func unknownTable(ctx context.Context, c app.Cluster, name string, lookup error) (admin.UnknownTable, bool) {
	if admin.Refused(lookup, http.StatusNotFound) {
		info, _ := c.Info(ctx) // the caller reports the first failure
		for _, u := range info.UnknownTables {
			if u.Name() == name {
				return u, true
			}
		}
	}
	return admin.UnknownTable{}, false
}

// discardAside deletes the set-aside replicas that p lists, and forgets its lost key ranges.
func discardAside(ctx context.Context, c app.Cluster, p admin.Partition) error {
	var q admin.DiscardAside
	for _, a := range p.Aside {
		q.Members = append(q.Members, a.Member)
	}
	return admin.DiscardAsideRoute.At(p.ID()).Do(ctx, c, q)
}

// discarding describes each replica and key range that discard-aside gives up, and counts the unmerged replicas.
func discarding(list []admin.Partition, lost []admin.LostRanges) (lines []string, unmerged int) {
	for _, p := range list {
		for _, aside := range p.Aside {
			what := fmt.Sprintf("the damaged replica on node %d, which was merged", aside.Node)
			if aside.Unmerged() {
				what = aside.Reason()
				unmerged++
			}
			lines = append(lines, fmt.Sprintf("partition %s: %s", aside.Of(p.ID()).Partition, what))
		}
		if i := slices.IndexFunc(lost, func(l admin.LostRanges) bool { return l.TableID == p.TableID && l.Index == p.Index }); i >= 0 {
			for _, r := range lost[i].Ranges {
				lines = append(lines, fmt.Sprintf("partition %s: a lost key range, which restore rows --lost will no longer fill: %s", p.ID(), r))
			}
		}
	}
	return lines, unmerged
}

// lostList is what `pegasus partition ls --lost` prints.
type lostList []admin.LostRanges

func (l lostList) Table() render.Table {
	t := render.Table{Columns: []string{"TABLE", "PARTITION", "KEYS THAT NO REPLICA COULD READ"}, Empty: "no key range is known to be lost"}
	for _, p := range l {
		for _, r := range p.Ranges {
			t.Rows = append(t.Rows, []string{p.Table, fmt.Sprintf("%d.%d", p.TableID, p.Index), r.String()})
		}
	}
	return t
}

// awaitMerges waits for the recoveries that merge damaged replicas, and fails if those lack some keys.
func awaitMerges(ctx context.Context, a *app.App, c app.Cluster, plans []admin.Recovery) error {
	merged := func(table int32, index int32) bool {
		id := keys.PartitionID{Table: table, Index: index}.String()
		return slices.ContainsFunc(plans, func(r admin.Recovery) bool { return r.Partition == id && len(r.Merged) > 0 })
	}
	if !slices.ContainsFunc(plans, func(r admin.Recovery) bool { return len(r.Merged) > 0 }) {
		return nil
	}
	done := a.Waiting("merging the readable parts; this goes on without the command, and pegasus partition ls --down shows how far it is")
	err := a.Await(ctx, a.Poll, 0, func() (string, error) {
		list, err := c.Partitions(ctx, "")
		for _, p := range list {
			if !p.Recovering || !merged(p.TableID, p.Index) {
				continue
			}
			if p.Recovery != nil && !p.Recovery.Pending {
				return "", fmt.Errorf("the merge of partition %s has lost a node or a replica: start the node again, or repeat this command to go on without it", p.ID())
			}
			return fmt.Sprintf("partition %s is still being merged: %s", p.ID(), strings.Join(p.Problems(), ", ")), nil
		}
		return "", err
	})
	done()
	if err != nil {
		return err
	}
	all, err := admin.LostRangesRoute.Call(ctx, c, nil)
	lost := slices.DeleteFunc(all.Partitions, func(l admin.LostRanges) bool { return !merged(l.TableID, l.Index) })
	if err != nil || len(lost) == 0 {
		return err
	}
	return errors.Join(lostList(lost).Table().Write(a.Stderr), app.WithCode(app.ExitUnhealthy,
		errors.New("the partitions serve again, but rows in these ranges may be missing or outdated: "+
			"fill them from a standby with pegasus link resync, or from a backup with pegasus restore rows --lost; see docs/runbooks/damage.md")))
}
