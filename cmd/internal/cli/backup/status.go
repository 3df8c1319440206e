package backup

import (
	"context"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
)

// ArchiveStates presents log archives, and reports whether all of them run.
type ArchiveStates func([]admin.Stream) (_ render.Tabler, healthy bool)

// backupStatus is what `pegasus backup status` prints.
type backupStatus struct {
	OK       bool                 `json:"ok"`
	Tables   []tableBackups       `json:"tables"`
	Folders  []admin.BackupFolder `json:"folders"`
	Archives render.Tabler        `json:"archives"`
	Mirrors  mirrorList           `json:"mirrors"`
}

type tableBackups struct {
	Table       string              `json:"table"`
	Recoverable []admin.Recoverable `json:"recoverable"`
	Problems    []admin.Problem     `json:"problems"`
}

func backupsOf(t *admin.TableProtection) tableBackups {
	b := tableBackups{Table: t.Table, Recoverable: append([]admin.Recoverable{}, t.Recoverable...), Problems: t.BackupProblems()}
	if len(b.Recoverable) == 0 && t.Restorable != nil { // a leader of release 0.2.0 plans no restores
		b.Recoverable = []admin.Recoverable{{Folder: t.Restorable.Where, State: admin.RecoverableUnknown}}
	}
	return b
}

func (b tableBackups) fails() bool {
	return len(b.Problems) > 0 || slices.ContainsFunc(b.Recoverable, func(r admin.Recoverable) bool { return r.State != admin.RecoverableOK })
}

func (s *backupStatus) Table() render.Table {
	t := render.Table{Columns: []string{"TABLE", "FOLDER", "STATE", "RESTORABLE FROM", "RESTORABLE TO", "VERIFIED TO"}, Empty: "no tables"}
	stamp := func(at time.Time) string {
		if at.IsZero() {
			return "-"
		}
		return app.Stamp(at)
	}
	var notes strings.Builder
	caveats := map[string][]string{} // the tables of each
	for _, b := range s.Tables {
		if len(b.Recoverable) == 0 {
			t.Rows = append(t.Rows, []string{b.Table, "-", "no backup", "-", "-", "-"})
		}
		for _, r := range b.Recoverable {
			t.Rows = append(t.Rows, []string{b.Table, r.Folder, r.State, stamp(r.Since), stamp(r.Until), stamp(r.VerifiedUntil)})
			for _, earlier := range slices.Backward(r.Earlier) {
				t.Rows = append(t.Rows, []string{b.Table, r.Folder, "earlier range", stamp(earlier.From), stamp(earlier.To), "-"})
			}
			if r.OtherWriter != (writers.Other{}) {
				text := r.OtherWriter.Caveat(app.Stamp)
				caveats[text] = slices.Compact(append(caveats[text], b.Table))
			}
			for _, text := range r.Warnings {
				fmt.Fprintf(&notes, "%s: warning: %s\n", b.Table, text)
			}
		}
		for _, p := range b.Problems {
			fmt.Fprintf(&notes, "%s: %s\n", b.Table, p.What)
			if p.Fix != "" {
				fmt.Fprintf(&notes, "  next: %s\n", p.Fix)
			}
		}
	}
	if len(s.Tables) > 0 && len(s.Folders) == 0 && notes.Len() == 0 && !s.OK {
		fmt.Fprintln(&notes, "no table has a backup\n  next: pegasus backup schedule set nightly --cron \"0 2 * * *\" --cluster --archive --keep 14 --to URL")
	}
	for _, text := range slices.Sorted(maps.Keys(caveats)) {
		fmt.Fprintf(&notes, "%s: %s\n", strings.Join(caveats[text], ", "), text)
	}
	for _, d := range s.Folders {
		if d.State != admin.FolderOK {
			fmt.Fprintf(&notes, "folder %s is %s: %s\n", d.URL, d.State, d.Error)
		}
		for _, found := range d.Findings {
			fmt.Fprintln(&notes, found.What)
			if found.Fix != "" {
				fmt.Fprintf(&notes, "  next: %s\n", found.Fix)
			}
		}
	}
	section := func(title string, part render.Table) {
		if len(part.Rows) > 0 {
			fmt.Fprintf(&notes, "\n%s:\n", title)
			_ = part.Write(&notes) // to memory
		}
	}
	section("Log archives", s.Archives.Table())
	section("Mirrors", s.Mirrors.Table())
	t.Note = strings.TrimSuffix(notes.String(), "\n")
	return t
}

func readStatus(ctx context.Context, a *app.App, c app.Cluster, table string, states ArchiveStates) (*backupStatus, error) {
	p, err := a.AwaitProtection(ctx, c, func(string) bool { return true })
	if err != nil {
		return nil, err
	}
	archives, err := app.Archives(ctx, c, table)
	if err != nil {
		return nil, err
	}
	if table == "" { // an archive that waits for a dropped table's name is shown only under that name
		archives = slices.DeleteFunc(archives, func(s admin.Stream) bool { return s.Out.State == admin.StreamNoTable })
	}
	running, err := mirrors(ctx, c, "")
	if err != nil {
		return nil, err
	}
	if table != "" {
		if p.Tables = slices.DeleteFunc(p.Tables, func(t admin.TableProtection) bool { return t.Table != table }); len(p.Tables)+len(archives) == 0 {
			return nil, app.Preconditionf("table %s does not exist, or is not available yet: see pegasus table ls", table)
		}
	}
	s := &backupStatus{Tables: []tableBackups{}, Folders: p.Folders, Mirrors: mirrorList{}}
	s.Archives, s.OK = states(archives)
	for i := range running {
		if m := statusOf(&running[i], &p); table == "" || len(m.Tables) > 0 {
			s.Mirrors, s.OK = append(s.Mirrors, m), s.OK && m.healthy
		}
	}
	unread := slices.ContainsFunc(p.Folders, func(d admin.BackupFolder) bool { return d.State != admin.FolderOK })
	if table == "" && p.HasFolderFindings() {
		s.OK = false
	}
	hasBackup := len(p.Tables) == 0
	for i := range p.Tables {
		b := backupsOf(&p.Tables[i])
		s.OK = s.OK && !(unread && len(b.Recoverable) == 0) // its only backups may have been there
		s.Tables, hasBackup = append(s.Tables, b), hasBackup || len(b.Recoverable) > 0
	}
	s.OK = s.OK && hasBackup && !slices.ContainsFunc(s.Tables, tableBackups.fails)
	return s, nil
}

func newBackupStatusCmd(a *app.App, states ArchiveStates) *cobra.Command {
	return &cobra.Command{
		Use: "status [TABLE]", Short: "Show what each folder can restore, with the log archives and mirrors", Args: cobra.MaximumNArgs(1),
		Long: `Show which times each backup folder can restore of each table. With a log archive, that
is every time in a range. Without one, it is the time of each backup in a range. A gap ends a range,
and earlier ones have their own rows. VERIFIED TO says how far pegasus backup verify or rehearse
has read the newest backup and its log.

The LAG of a log archive is the age of the oldest write that is not archived yet. The LAG of a mirror
is how much further its origin reaches.

Exits with status 10 if a schedule, a log archive or a mirror has a problem, if a restore would be
refused or cannot be checked, or if no listed table has a backup.`,
		Example: "  pegasus backup status\n  pegasus backup status users -o json",
		RunE: a.OnCluster(func(ctx context.Context, c app.Cluster, args []string) error {
			s, err := readStatus(ctx, a, c, strings.Join(args, ""), states)
			if err != nil {
				return err
			}
			if err := a.Out.Print(s); err != nil || s.OK {
				return err
			}
			return app.ErrUnhealthy
		}),
	}
}
