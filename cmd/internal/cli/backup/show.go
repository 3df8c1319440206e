package backup

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	stored "github.com/pegasuskv/pegasus/backup/rows"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/cmd/internal/render"
	"github.com/pegasuskv/pegasus/internal/basics/units"
)

// BackupView is what `pegasus backup show` prints.
type BackupView struct {
	ID         manifest.ID          `json:"id"`
	Cluster    manifest.Cluster     `json:"cluster"`
	Cut        time.Time            `json:"cut"`
	Completed  time.Time            `json:"completed"`
	Encryption *manifest.Encryption `json:"encryption,omitempty"`
	Tables     []BackupTable        `json:"tables"`
	Links      json.RawMessage      `json:"links,omitempty"`
	Schedules  []manifest.Schedule  `json:"schedules,omitempty"`
}

// BackupTable is a table in a BackupView.
type BackupTable struct {
	Name       string            `json:"name"`
	ID         int32             `json:"id"`
	Partitions int32             `json:"partitions"`
	Replicas   int32             `json:"replicas"`
	Linked     bool              `json:"linked"`
	Envs       map[string]string `json:"envs"`
	Rows       *uint64           `json:"rows"` // null if the digest is unknown, like both digests
	Bytes      int64             `json:"bytes"`
	Full       *string           `json:"digest"`
	Content    *string           `json:"content_digest"`
}

func (v BackupView) Table() render.Table {
	t := render.Table{Columns: []string{"TABLE", "PARTITIONS", "REPLICAS", "ROWS", "SIZE", "DIGEST", "ENVS"}, Right: []int{1, 2, 3, 4}}
	for _, one := range v.Tables {
		envs := ""
		for _, name := range slices.Sorted(maps.Keys(one.Envs)) {
			envs += name + "=" + one.Envs[name] + " "
		}
		t.Rows = append(t.Rows, []string{
			one.Name, strconv.Itoa(int(one.Partitions)), strconv.Itoa(int(one.Replicas)), app.RowCount(one.Rows),
			units.Bytes(uint64(one.Bytes)), *cmp.Or(one.Full, new("unknown")), cmp.Or(envs, "-"),
		})
	}
	t.Note = fmt.Sprintf("backup %s of cluster %s (%s), as of %s", v.ID, v.Cluster.Name, v.Cluster.UUID, app.Stamp(v.Cut))
	if v.Encryption != nil {
		t.Note += ", encrypted with key " + v.Encryption.KeyID
	}
	if len(v.Links) > 0 || len(v.Schedules) > 0 {
		t.Note += "; it also contains the cluster's links and schedules, which -o yaml shows"
	}
	return t
}

func newBackupShowCmd(a *app.App) *cobra.Command {
	return &cobra.Command{
		Use:     "show URL ID",
		Short:   "Show the tables and metadata of a backup",
		Example: `  pegasus backup show hdfs://namenode:8020/backups/east latest`,
		Args:    cobra.ExactArgs(2),
		RunE: func(cmd *cobra.Command, args []string) error {
			return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
				m, err := app.FindBackup(cmd.Context(), s, args[1])
				if err != nil {
					return err
				}
				return a.Out.Print(backupViewOf(m))
			})
		},
	}
}

func backupViewOf(m *manifest.Manifest) BackupView {
	v := BackupView{
		ID: m.ID, Cluster: m.Cluster, Cut: time.UnixMicro(m.CutMicros).UTC(), Completed: time.UnixMilli(m.CompletedUnixMs).UTC(), Encryption: m.Encryption,
		Links: m.Links, Schedules: m.Schedules,
	}
	for _, t := range m.Tables {
		one := BackupTable{Name: t.Name, ID: t.ID, Partitions: t.PartitionCount, Replicas: t.ReplicaCount, Linked: t.Linked, Envs: t.Envs}
		if full, content := t.Digest(); t.HasDigest() {
			one.Rows = &full.Rows
			one.Full = new(full.Sum.String())
			one.Content = new(content.Sum.String())
		}
		for _, p := range t.Partitions {
			for _, f := range p.Files {
				one.Bytes += f.Bytes
			}
		}
		v.Tables = append(v.Tables, one)
	}
	return v
}

// backupVerdict is what `pegasus backup verify` found in one backup.
type backupVerdict struct {
	ID       manifest.ID     `json:"id"`
	Bytes    int64           `json:"bytes"` // that were looked at
	Problems []store.Problem `json:"problems"`
	Good     manifest.ID     `json:"older_good,omitempty"` // newest older backup of the first damaged table whose files are all there
	Logs     []verifiedLog   `json:"logs,omitempty"`       // from this backup to the next one
	// NoDigest counts the partitions whose rows were read, but could not be compared with a digest.
	NoDigest int `json:"partitions_without_digest,omitempty"`
}

// damaged reports whether there is a problem outside the log.
func (v *backupVerdict) damaged() bool {
	return slices.ContainsFunc(v.Problems, func(p store.Problem) bool { return p.File != logFile })
}

type backupVerdicts []backupVerdict

func (l backupVerdicts) Table() render.Table {
	t := render.Table{}
	for _, v := range l {
		say := func(format string, args ...any) {
			t.Rows = append(t.Rows, []string{string(v.ID) + ": " + fmt.Sprintf(format, args...)})
		}
		if len(v.Problems) == 0 {
			say("good, %s", units.Bytes(uint64(v.Bytes)))
		}
		if v.NoDigest > 0 {
			say("the digest of %s is unknown: the rows were read, but not compared", units.Plural(v.NoDigest, "partition"))
		}
		for _, p := range v.Problems {
			switch {
			case p.Table == "":
				say("%s: %s", p.File, p.What)
			case p.File == logFile:
				say("table %s %s: %s", p.Table, p.File, p.What)
			default:
				say("table %s partition %d file %s: %s", p.Table, p.Partition, p.File, p.What)
			}
		}
		for _, log := range v.Logs {
			say("%s", log)
		}
		if !v.damaged() {
			continue
		}
		older := "there is no complete older backup"
		if v.Good != "" {
			older = "the newest complete older backup is " + string(v.Good)
		}
		if table := v.Problems[0].Table; table != "" {
			older = "of table " + table + ", " + older
		}
		say("%s; %s", units.Plural(len(v.Problems), "damaged file"), older)
	}
	return t
}

func newBackupVerifyCmd(a *app.App) *cobra.Command {
	cmd := &cobra.Command{
		Use:   "verify URL [ID...]",
		Short: "Check backups for damaged or missing files",
		Long: `Read every file of the given backups (default: all) and check it against the
manifest. Then read the log archive from each of them up to the next backup. Damaged, missing,
truncated and swapped files are listed, and the command exits with status 10.

A schedule with --archive backs up new tables between its runs. If the newest backup is one of those,
latest means the schedule's last regular backup and all that it has made since.

The results are recorded in the folder. Statuses show them, restores go around the damage, and the
next backup uploads damaged files again. After repairing a file, verify again to clear its record.`,
		Example: `  pegasus backup verify hdfs://namenode:8020/backups/east latest
  pegasus backup verify hdfs://namenode:8020/backups/east latest --rows   # also check the row digests
  pegasus backup verify hdfs://namenode:8020/backups/east --quick         # only presence and size`,
		Args: cobra.MinimumNArgs(1),
	}
	quick := cmd.Flags().Bool("quick", false, "check only that the files exist and have the right size")
	deep := cmd.Flags().Bool("rows", false, "also read the rows, and check their digests against the manifest")
	cmd.RunE = func(cmd *cobra.Command, args []string) error {
		return a.WithBackups(cmd.Context(), args[0], func(s *store.Store) error {
			ids, err := app.FindWholeBackups(cmd.Context(), s, args[1:]...)
			if err == nil && len(args) == 1 {
				ids, err = s.Backups(cmd.Context())
				_ = s.FindStrays(cmd.Context()) // only for a warning
			}
			if err != nil {
				return err
			}
			return backupVerify(cmd.Context(), a, s, ids, *quick, *deep)
		})
	}
	return cmd
}

func backupVerify(ctx context.Context, a *app.App, s *store.Store, ids []manifest.ID, quick, deep bool) error {
	verdicts, healthy := backupVerdicts{}, true
	var damaged []string // addresses
	for _, id := range ids {
		v := backupVerdict{ID: id}
		m, err := s.Manifest(ctx, id)
		switch {
		case errors.Is(err, manifest.ErrInvalid):
			v.Problems, err = []store.Problem{{File: "manifest", What: err.Error()}}, nil
		case err == nil:
			err = verifyOne(ctx, a, s, m, quick, deep, &v)
		}
		if errors.Is(err, store.ErrNoBackup) && len(ids) > 1 { // removed meanwhile
			continue
		}
		if err == nil {
			noteVerdict(ctx, s, &v)
		}
		if err == nil && len(v.Problems) > 0 {
			healthy = false
			for _, p := range v.Problems {
				damaged = append(damaged, p.Object)
			}
			v.Good, err = s.NewestGood(ctx, id, v.Problems[0].Table, func(object string) bool {
				return slices.ContainsFunc(damaged, func(address string) bool { return strings.HasSuffix(address, "/"+object) })
			})
		}
		if err != nil {
			if len(v.Problems) > 0 {
				verdicts = append(verdicts, v)
			}
			if len(verdicts) > 0 { // it took long to find
				err = errors.Join(err, a.Out.Print(verdicts))
			}
			return err
		}
		verdicts = append(verdicts, v)
	}
	if err := a.Out.Print(verdicts); err != nil || healthy {
		return err
	}
	return app.ErrUnhealthy
}

// noteVerdict has statuses look at a damaged backup again, until it is intact. A reader may not write.
func noteVerdict(ctx context.Context, s *store.Store, v *backupVerdict) {
	if v.damaged() {
		_ = s.NoteFinding(ctx, store.RecheckFinding(v.ID), v.Problems[0].What)
	} else {
		_ = s.RetractFinding(ctx, store.RecheckFinding(v.ID))
	}
}

// verifyOne looks at a backup whose manifest is good.
func verifyOne(ctx context.Context, a *app.App, s *store.Store, m *manifest.Manifest, quick, deep bool, v *backupVerdict) (err error) {
	objects, inline := store.VerifiedBytes(m)
	v.Bytes = objects + inline
	bar := a.Progress("verifying "+string(m.ID), objects)
	v.Problems, err = s.Verify(ctx, m, store.VerifyOptions{Quick: quick, Progress: bar.Add})
	bar.Done()
	if err == nil {
		err = verifyLoads(ctx, a, s, m, quick, v)
	}
	if err == nil && deep && len(v.Problems) == 0 {
		v.Problems, v.NoDigest, err = verifyRows(ctx, a, s, m)
	}
	if err == nil {
		err = verifyLogs(ctx, a, s, m, quick, v)
	}
	if err != nil || len(v.Problems) > 0 {
		if gone := removed(ctx, s, m.ID); gone != nil {
			v.Problems = nil
			return gone
		}
	}
	if noteErr := s.NoteDamaged(ctx, v.Problems...); noteErr != nil {
		fmt.Fprintf(a.Stderr, "pegasus: could not record the damage, so later backups may reuse the damaged files; delete the listed files: %v\n", noteErr)
	}
	return err
}

// verifyLoads looks at what moments behind a backup need besides the log: the files of bulk loads.
func verifyLoads(ctx context.Context, a *app.App, s *store.Store, m *manifest.Manifest, quick bool, v *backupVerdict) error {
	loads, err := archive.Loads(ctx, s, m)
	if err != nil {
		return err
	}
	objects, _ := store.VerifiedBytes(loads)
	if objects == 0 {
		return nil
	}
	bar := a.Progress("verifying bulk loads after "+string(m.ID), objects)
	defer bar.Done()
	problems, err := s.Verify(ctx, loads, store.VerifyOptions{Quick: quick, Progress: bar.Add})
	for _, p := range problems {
		p.File += " of a bulk load after the backup"
		v.Problems = append(v.Problems, p)
	}
	v.Bytes += objects
	return err
}

// verifyRows opens every partition and compares its digest. unknown counts those without one.
func verifyRows(ctx context.Context, a *app.App, s *store.Store, m *manifest.Manifest) (problems []store.Problem, unknown int, _ error) {
	for _, t := range m.Tables {
		bar := a.Progress("reading the rows of "+t.Name, int64(t.PartitionCount))
		for i := range t.Partitions {
			what, err := rowsProblem(ctx, s, &t.Partitions[i])
			if err != nil {
				return nil, 0, err
			}
			if t.Partitions[i].Digest.Unknown {
				unknown++
			}
			if what != "" {
				problems = append(problems, store.Problem{Table: t.Name, Partition: int32(i), File: "rows", What: what})
			}
			bar.Add(1)
		}
		finding := store.ManifestFinding(m.ID, t.ID)
		if n := len(problems); n == 0 || problems[n-1].Table != t.Name {
			_ = s.RetractFinding(ctx, finding) // one that stays errs on the safe side
		} else if err := s.NoteFinding(ctx, finding, problems[n-1].What); err != nil {
			fmt.Fprintf(a.Stderr, "pegasus: could not record the damage in the folder, so statuses will not show it: %v\n", err)
		}
		bar.Done()
	}
	return problems, unknown, nil
}

func rowsProblem(ctx context.Context, s *store.Store, p *manifest.Partition) (what string, err error) {
	open, err := stored.Fetch(ctx, s, p, "")
	if err != nil {
		return "", err
	}
	defer open.Close()
	d, err := open.Digest(ctx, p.Digest.AtSeconds)
	if err != nil || p.Digest.Unknown || d == p.Digest {
		return "", err
	}
	return fmt.Sprintf("the rows have digest %s (%s), but the manifest has %s (%d)", d.Full, units.Plural(d.Rows, "row"), p.Digest.Full, p.Digest.Rows), nil
}
