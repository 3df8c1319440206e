// Package debug implements `pegasus debug`, which collects the state of a cluster, and reads the
// files of a stopped node.
package debug

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/units"
	"github.com/pegasuskv/pegasus/internal/services/storage/inspect"
)

// Command returns `pegasus debug`.
func Command(a *app.App) *cobra.Command {
	return app.Group("debug", "Collect a cluster's state, or inspect the data directory of a stopped node",
		newBundleCmd(a), newDebugLogCmd(a), newDebugEngineCmd(a))
}

// withDataDir runs a command's body with a data directory that no node uses meanwhile.
func withDataDir(path string, body func(*inspect.DataDir) error) (err error) {
	dir, err := inspect.Open(path)
	if errors.Is(err, inspect.ErrInUse) {
		return app.Preconditionf("%w", err)
	}
	if err != nil {
		return err
	}
	defer func() { err = errors.Join(err, dir.Close()) }()
	return body(dir)
}

// logList is what `pegasus debug log DIR` prints.
type logList []inspect.Log

func (l logList) Table() render.Table {
	t := render.Table{
		Columns: []string{"REPLICA", "FIRST", "LAST", "COMMIT", "TERM", "VOTE", "SIZE", "DAMAGE"},
		Right:   []int{1, 2, 3, 4, 5, 6}, Empty: "no logs",
	}
	for _, one := range l {
		t.Rows = append(t.Rows, []string{one.Replica, u(one.First), u(one.Last), u(one.Commit), u(one.Term), u(one.Vote), units.Bytes(one.Bytes), one.Damage})
	}
	return t
}

func u(n uint64) string { return strconv.FormatUint(n, 10) }

func newDebugLogCmd(a *app.App) *cobra.Command {
	var first, last uint64
	cmd := &cobra.Command{
		Use:   "log DIR [REPLICA]",
		Short: "List the raft logs in a data directory, or print the entries of one",
		Example: `  pegasus debug log .run/node1
  pegasus debug log .run/node1 2.0/1 --first 100 --last 120 -o json`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(_ *cobra.Command, args []string) error {
			return withDataDir(args[0], func(dir *inspect.DataDir) error {
				if len(args) == 2 {
					return printEntries(a, dir, args[1], first, last)
				}
				logs, err := dir.Logs(nil)
				if err != nil {
					return err
				}
				return a.Out.Print(logList(logs))
			})
		},
	}
	cmd.Flags().Uint64Var(&first, "first", 0, "index of the first entry; 0 = the start of the log")
	cmd.Flags().Uint64Var(&last, "last", 0, "index of the last entry; 0 = the end of the log")
	return cmd
}

func printEntries(a *app.App, dir *inspect.DataDir, replica string, first, last uint64) error {
	id, err := inspect.ParseReplica(replica)
	if err != nil {
		return app.Usagef("%w", err)
	}
	_, err = dir.Logs(func(r *inspect.LogReader) error {
		return r.Entries(id, first, last, func(e inspect.Entry) error { return a.Out.Line(e, entryText(e)) })
	})
	return err
}

// entryText shows an entry, a line for itself and one for each mutation.
func entryText(e inspect.Entry) string {
	var b strings.Builder
	fmt.Fprintf(&b, "%d  term %d  %s  %d bytes", e.Index, e.Term, strings.TrimSpace(e.Type+" "+e.Kind+" "+e.HLC), e.Bytes)
	if e.Damage != "" {
		b.WriteString("  DAMAGED: " + e.Damage)
	}
	for _, batch := range e.Batches {
		for _, m := range batch.Mutations {
			fmt.Fprintf(&b, "\n    %s %s %s  %s", m.Op, keyText(m.Key), shell.Quote(m.Value), m.Timetag)
		}
	}
	return b.String()
}

func keyText(k inspect.Key) string {
	if k.Own != "" {
		return "metadata key " + k.Own
	}
	return shell.Quote(k.Hash) + " " + shell.Quote(k.Sort)
}

// replicaList is what `pegasus debug engine DIR` prints.
type replicaList []inspect.Replica

func (l replicaList) Table() render.Table {
	t := render.Table{
		Columns: []string{"REPLICA", "APPLIED", "TERM", "CLOCK", "FILES", "SIZE", "OWN RECORDS", "DAMAGE"},
		Right:   []int{1, 2, 4, 5}, Empty: "no replicas",
	}
	for _, r := range l {
		own := strings.Join(slices.Sorted(maps.Keys(r.Own)), ", ")
		t.Rows = append(t.Rows, []string{r.Replica, u(r.Applied), u(r.Term), cmp.Or(r.HLC, "-"), strconv.FormatInt(r.Files, 10), units.Bytes(r.Bytes), own, r.Damage})
	}
	return t
}

func newDebugEngineCmd(a *app.App) *cobra.Command {
	var from string
	var limit int64
	cmd := &cobra.Command{
		Use:   "engine DIR [REPLICA]",
		Short: "List the replicas in a data directory, or print the rows of one, including deleted and expired rows",
		Example: `  pegasus debug engine .run/node1
  pegasus debug engine .run/node1 2.0/1 --from alice --limit 20`,
		Args: cobra.RangeArgs(1, 2),
		RunE: func(_ *cobra.Command, args []string) error {
			return withDataDir(args[0], func(dir *inspect.DataDir) error {
				if len(args) == 2 {
					return printRows(a, dir, args[1], from, limit)
				}
				replicas, err := dir.Replicas()
				if err != nil {
					return err
				}
				return a.Out.Print(replicaList(replicas))
			})
		},
	}
	cmd.Flags().StringVar(&from, "from", "", "hash key to start at (shorter hash keys sort first)")
	cmd.Flags().Int64Var(&limit, "limit", 0, "stop after this many rows; 0 = no limit")
	return cmd
}

// errEnough ends a walk over rows early.
var errEnough = errors.New("enough")

func printRows(a *app.App, dir *inspect.DataDir, replica, from string, limit int64) error {
	id, err := inspect.ParseReplica(replica)
	if err != nil {
		return app.Usagef("%w", err)
	}
	var start []byte
	if from != "" {
		start = keys.Encode([]byte(from), nil)
	}
	var seen int64
	err = dir.Rows(id, start, func(row inspect.Row) error {
		seen++
		if limit > 0 && seen > limit {
			return errEnough
		}
		return a.Out.RowLine(row, rowText(row))
	})
	if errors.Is(err, errEnough) {
		return nil
	}
	return err
}

func rowText(r inspect.Row) string {
	text := keyText(r.Key) + "  " + shell.Quote(r.Value) + "  " + r.Timetag
	if r.ExpireTS > 0 {
		text += fmt.Sprintf("  expires %d", r.ExpireTS)
	}
	if r.Deleted {
		text += "  deleted"
	}
	return text
}
