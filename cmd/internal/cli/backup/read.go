package backup

import (
	"context"
	"fmt"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/diff"
	"github.com/pegasuskv/pegasus/backup/manifest"
	stored "github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/cmd/internal/shell"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/basics/quote"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// backedUpRow is a row that `pegasus backup cat` prints.
type backedUpRow struct {
	Hash    quote.Text `json:"hash_key"`
	Sort    quote.Text `json:"sort_key"`
	Value   quote.Text `json:"value"`
	Written time.Time  `json:"written"`
	Expires *time.Time `json:"expires,omitempty"`
}

func newBackupCatCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "cat URL ID TABLE [HASH]",
		Short: "Print the rows of a table in a backup",
		Long: `Print the rows of a table as of the backup. With HASH, print only that hash key,
which reads a single partition. Each partition is downloaded to $TMPDIR while it is read.
With -o json, each row is one line (JSON Lines) with its expiry, which bulkload build can load.`,
		Example: `  pegasus backup cat hdfs://namenode:8020/backups/east latest users alice
  pegasus backup cat hdfs://namenode:8020/backups/east latest users --limit 10 -o json`,
		Args: cobra.RangeArgs(3, 4),
	}
	limit := cmd.Flags().Int64("limit", 0, "stop after this many rows; 0 = no limit")
	prefix := cmd.Flags().String("sort-prefix", "", "print only sort keys with this prefix (needs HASH)")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		if len(args) < 4 && *prefix != "" {
			return app.Usagef("--sort-prefix needs a HASH argument")
		}
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			m, err := app.FindBackup(cmd.Context(), s, args[1])
			if err != nil {
				return err
			}
			t, err := app.BackedUpTable(m, args[2])
			if err != nil {
				return err
			}
			if len(args) < 4 {
				return backupCat(cmd.Context(), a, s, m.ID, t.Partitions, stored.Range{}, *limit)
			}
			hash, sort := []byte(args[3]), []byte(*prefix)
			parts := t.Partitions
			if len(hash) > 0 { // rows without a hash key are spread by their sort keys
				i := keys.PartitionOf(keys.Hash(hash), t.PartitionCount)
				parts = parts[i : i+1]
			}
			return backupCat(cmd.Context(), a, s, m.ID, parts, stored.PrefixRange(hash, sort, 0), *limit)
		})
	}
	return cmd
}

func backupCat(ctx context.Context, a *app.App, s *store.Store, id manifest.ID, parts []manifest.Partition, r stored.Range, limit int64) error {
	printed := int64(0)
	for i := range parts {
		r.AtSeconds = parts[i].Digest.AtSeconds
		err := func() error {
			done := a.Waiting(fmt.Sprintf("fetching partition %d", parts[i].Index))
			open, err := stored.Fetch(ctx, s, &parts[i], "")
			done()
			if err != nil {
				return err
			}
			defer open.Close()
			for row, err := range open.Rows(ctx, r) {
				if err != nil {
					return err
				}
				if limit > 0 && printed == limit {
					return nil
				}
				if err := printBackedUp(a, row); err != nil {
					return err
				}
				printed++
			}
			return nil
		}()
		if err != nil || limit > 0 && printed == limit {
			return unlessRemoved(ctx, s, err, id)
		}
	}
	return nil
}

func printBackedUp(a *app.App, row stored.Row) error {
	hash, sort, err := keys.Split(row.Key)
	if err != nil {
		return err
	}
	out := backedUpRow{Hash: hash, Sort: sort, Value: row.Value.Data, Written: row.Value.Timetag.Timestamp().Time()}
	if e := row.Value.ExpireTS; e != 0 {
		t := time.Unix(int64(e)+keys.EpochUnixSeconds, 0).UTC()
		out.Expires = &t
	}
	return a.Out.RowLine(out, shell.Quote(hash)+"  "+shell.Quote(sort)+"  "+shell.Quote(row.Value.Data))
}

// backupDiff is what is different in a table.
type backupDiff struct {
	Name    string       `json:"table"`
	Added   int64        `json:"added"`
	Removed int64        `json:"removed"`
	Changed int64        `json:"changed"`
	Same    int64        `json:"same"`
	Keys    []changedKey `json:"keys"`
	Only    manifest.ID  `json:"only_in,omitempty"` // the backup that alone has the table
}

type changedKey struct {
	Change diff.Change `json:"change"`
	Hash   quote.Text  `json:"hash_key"`
	Sort   quote.Text  `json:"sort_key"`
}

type backupDiffs []backupDiff

func (l backupDiffs) Table() render.Table {
	t := render.Table{}
	for _, d := range l {
		if d.Only != "" {
			t.Rows = append(t.Rows, []string{fmt.Sprintf("%s: only in %s", d.Name, d.Only)})
			continue
		}
		t.Rows = append(t.Rows, []string{fmt.Sprintf("%s: %s added, %s removed, %s changed, %s unchanged", d.Name,
			units.Count(d.Added), units.Count(d.Removed), units.Count(d.Changed), units.Count(d.Same))})
		for _, k := range d.Keys {
			t.Rows = append(t.Rows, []string{fmt.Sprintf("  %-7s  %s  %s", k.Change, shell.Quote(k.Hash), shell.Quote(k.Sort))})
		}
	}
	return t
}

func newBackupDiffCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "diff URL ID ID [TABLE]",
		Short: "Compare two backups and list the keys that differ",
		Long: `Compare two backups, and list the keys that the second one adds, removes or changes
in value or expiry. Rows that had expired at the time of the later backup count as absent.
Partitions with equal digests are not read.`,
		Example: `  pegasus backup diff hdfs://namenode:8020/backups/east 20261201 latest users`,
		Args:    cobra.RangeArgs(3, 4),
	}
	named := cmd.Flags().Int("named", 20, "maximum number of keys to list per table")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			first, err := app.FindBackup(cmd.Context(), s, args[1])
			if err != nil {
				return err
			}
			second, err := app.FindBackup(cmd.Context(), s, args[2])
			if err != nil {
				return err
			}
			var diffs backupDiffs
			for _, name := range tablesOfBoth(first, second, args[3:]) {
				d, err := diffTable(cmd.Context(), a, s, name, first, second, *named)
				if err != nil {
					return err
				}
				diffs = append(diffs, d)
			}
			return a.Out.Print(diffs)
		})
	}
	return cmd
}

func tablesOfBoth(a, b *manifest.Manifest, asked []string) []string {
	if len(asked) > 0 {
		return asked
	}
	var names []string
	for _, t := range a.Tables {
		names = append(names, t.Name)
	}
	for _, t := range b.Tables {
		if a.Table(t.Name) == nil {
			names = append(names, t.Name)
		}
	}
	return names
}

func diffTable(ctx context.Context, a *app.App, s *store.Store, name string, first, second *manifest.Manifest, named int) (backupDiff, error) {
	d := backupDiff{Name: name, Keys: []changedKey{}}
	left, right := first.Table(name), second.Table(name)
	switch {
	case left == nil && right == nil:
		return d, app.Preconditionf("neither backup has a table %s", name)
	case left == nil:
		d.Only = second.ID
		return d, nil
	case right == nil:
		d.Only = first.ID
		return d, nil
	}
	bar := a.Progress("comparing "+name, 0)
	defer bar.Done()
	r, err := diff.Tables(ctx, diff.Side{Store: s, Table: left}, diff.Side{Store: s, Table: right}, diff.Options{
		AtSeconds: max(left.Partitions[0].Digest.AtSeconds, right.Partitions[0].Digest.AtSeconds), Named: named, Progress: func() { bar.Add(1) },
	})
	if err != nil {
		return d, unlessRemoved(ctx, s, err, first.ID, second.ID)
	}
	d.Added = r.Added
	d.Removed = r.Removed
	d.Changed = r.Changed
	d.Same = r.Same
	for _, k := range r.Keys {
		hash, sort, err := keys.Split(k.Encoded)
		if err != nil {
			return d, err
		}
		d.Keys = append(d.Keys, changedKey{k.Change, hash, sort})
	}
	return d, nil
}
