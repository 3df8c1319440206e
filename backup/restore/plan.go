package restore

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/manifest"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
)

// ErrReplaced means that the latest state of a name was asked for, but the name's backups are of a
// table that another one has replaced.
var ErrReplaced = errors.New("the name now belongs to another table")

// Plan is how a spec will be carried out.
type Plan struct {
	archive.Plan
	// Warnings say in what way the result may not be what the user expects.
	Warnings []string
}

// Plan decides which table a spec means, and asks the folder's planner how to restore it. A dry run and
// the job both call it. An error is the planner's refusal, ErrNoSource, ErrReplaced, or one of reading.
func (s *Spec) Plan(ctx context.Context, from *store.Store, known Known) (*Plan, error) {
	return (&planning{Spec: *s, from: from, known: known}).plan(ctx)
}

// planning is one call of Plan.
type planning struct {
	Spec
	from    *store.Store
	known   Known
	planner *archive.Planner

	schedule string        // whose backups count as the newest, "" = any
	avoid    []manifest.ID // bases that have failed

	unreported bool // withLog could not compare its plan with the live history
}

// timed reports whether the log is replayed.
func (s *Spec) timed() bool { return s.AtMicros != 0 || s.Latest }

func (s *Spec) at() hlc.Timestamp {
	if s.AtMicros == 0 {
		return archive.Newest
	}
	return hlc.Timestamp(s.AtMicros)
}

func (p *planning) plan(ctx context.Context) (_ *Plan, err error) {
	if p.planner == nil {
		if p.planner, err = archive.NewPlanner(ctx, p.from); err != nil {
			return nil, err
		}
	}
	if p.known.ClusterUUID != p.from.Root().ClusterUUID {
		p.known.Tables = nil
		p.known.Incarnations = nil
		p.known.Live = nil
	}
	source, err := p.source(ctx)
	if errors.Is(err, manifest.ErrInvalid) && source.ID != "" {
		return nil, p.suggest(ctx, source.ID, nil, err)
	} else if err != nil {
		return nil, err
	}
	warnings, err := p.checkName(ctx, source)
	if err != nil {
		return nil, err
	}
	q, doubt := p.query(source)
	found, err := p.planner.Plan(ctx, q)
	switch {
	case err != nil:
		return nil, err
	case found.Refusal == nil && p.Cut != "" && (found.Moment == nil || found.Moment.Cut != p.Cut):
		return nil, fmt.Errorf("%w: %w", archive.ErrOutside, errOtherCut)
	case found.Refusal == nil:
		more, err := p.warningsOf(ctx, found)
		if err != nil {
			return nil, err
		}
		ofWriter, err := p.otherWriter(ctx, found)
		unknown, unchecked := doubt.About(found)
		return &Plan{*found, slices.Concat(warnings, unknown, unchecked, more, ofWriter, p.overtaken(ctx, q, found))}, err
	case errors.Is(found.Refusal, store.ErrNoKey):
		return nil, fmt.Errorf("%w; add the key's file to backup.decryption_key_files on every node", found.Refusal)
	case !p.timed():
		return nil, p.suggest(ctx, source.ID, nil, found.Refusal)
	}
	return nil, withOthers(found)
}

// withOthers returns a plan's refusal, with the histories that it has not tried.
func withOthers(plan *archive.Plan) error {
	err := plan.Refusal
	for _, other := range plan.Others {
		err = fmt.Errorf("%w; --history %s restores from the history %s", err, other.ID, other)
	}
	return err
}

func (p *planning) query(source archive.Backup) (archive.Query, Doubt) {
	q := archive.Query{
		Table: source.Table, Incarnation: source.Incarnation, At: p.at(), Exact: p.Exact, Backup: p.Backup, Avoid: p.avoid,
		Histories: p.Histories,
	}
	if !p.timed() { // an older backup would silently lack writes
		q.NoLog, q.Backup = true, source.ID
	}
	return p.known.Query(q)
}

// checkName compares the table that has the source's name in the backups with the one that has it now.
func (p *planning) checkName(ctx context.Context, source archive.Backup) (warnings []string, err error) {
	holder, err := p.holder(ctx, source)
	same := holder == source.Table && source.Incarnation.Is(p.known.Incarnations[p.known.Tables[source.Name]])
	if err != nil || holder == 0 || same || p.SourceID != 0 {
		return nil, err
	}
	how := fmt.Sprintf("was replaced by table id %d in a swap, rename or drop", holder)
	if holder == source.Table {
		how = "was lost in a disk rollback, after which its name and id were reused"
	}
	said := fmt.Sprintf("%s in backup %s is an earlier table (id %d), which %s", source.Name, source.ID, source.Table, how)
	if _, exists := p.known.Incarnations[source.Table]; holder < source.Table && !exists {
		said += ", unless a disk rollback has undone its creation"
	}
	if !p.Latest || p.Backup != "" {
		return []string{said + "; this restores the earlier one"}, nil
	}
	return nil, precondition{ErrReplaced, fmt.Errorf("%s. To restore the earlier one, add --source-id %d. The new one "+
		"can be restored once it has a backup of that name%s", said, source.Table, p.formerName(ctx))}
}

// holder returns the table that has had a backup's name since, or 0 if none is known.
func (p *planning) holder(ctx context.Context, source archive.Backup) (int32, error) {
	if id := p.known.Tables[source.Name]; id != 0 {
		return id, nil
	}
	recorded, err := p.from.HolderOf(ctx, source.Name)
	if err != nil || recorded.After < source.ID {
		return 0, err
	}
	return recorded.Table, nil
}

// suggest adds an older backup to the error of a damaged one. Backups share objects, so those are
// passed over that need one which damaged, if it is set, knows to be bad.
func (p *planning) suggest(ctx context.Context, bad manifest.ID, damaged func(object string) bool, err error) error {
	noted, lookErr := p.from.NotedDamaged(ctx)
	good := manifest.ID("")
	if lookErr == nil {
		good, lookErr = p.from.NewestGood(ctx, bad, p.Source, func(object string) bool {
			return slices.Contains(noted, object) || damaged != nil && damaged(object)
		})
	}
	if lookErr != nil || good == "" {
		return fmt.Errorf("%w; no older intact backup has the table", err)
	}
	return fmt.Errorf("%w; the newest older intact backup is %s", err, good)
}

// Outline is a plan as a cluster tells it to a client.
type Outline struct {
	// Refusal says why the restore is impossible. Most other fields are then absent.
	Refusal string `json:"refusal,omitempty"`
	// Unreadable says that the refusal is due to the reader: it lacks a key, or cannot open the folder.
	Unreadable bool `json:"unreadable,omitempty"`
	// Damaged says that the refusal is due to damage in the folder.
	Damaged bool   `json:"damaged,omitempty"`
	Folder  string `json:"folder,omitempty"` // the folder's identity

	Backup      manifest.ID     `json:"backup,omitempty"` // the base
	Source      string          `json:"source,omitempty"` // the table's name in the base
	SourceID    int32           `json:"source_id,omitempty"`
	UntilMicros uint64          `json:"until_micros,omitempty"` // the time asked for, or the end of the log
	Moment      *archive.Moment `json:"moment,omitempty"`       // absent if no log is replayed

	Partitions int32  `json:"partitions,omitempty"` // of the new table
	Replicas   int32  `json:"replicas,omitempty"`
	Rows       uint64 `json:"rows,omitempty"`      // in the base
	Bytes      int64  `json:"bytes,omitempty"`     // to read
	LogBytes   int64  `json:"log_bytes,omitempty"` // the log's share of Bytes

	// TableBytes is the size of the table in the base, and PartitionBytes the most that one new partition fetches of it.
	// Releases up to 0.4.0 omit both.
	TableBytes     int64 `json:"table_bytes,omitempty"`
	PartitionBytes int64 `json:"partition_bytes,omitempty"`

	// RowsUnknown says that the base has no digest of the table, so that Rows is absent.
	RowsUnknown bool `json:"rows_unknown,omitempty"`

	Objects       int       `json:"objects,omitempty"`
	Segments      int       `json:"segments,omitempty"`
	Keys          []string  `json:"keys,omitempty"`          // IDs of the encryption keys needed
	VerifiedUntil time.Time `json:"verified_until,omitzero"` // the base and the log were read back up to here
	LastVerified  time.Time `json:"last_verified,omitzero"`  // when any backup of the table last was
	Warnings      []string  `json:"warnings,omitempty"`
}

// Outline describes the plan of a spec, or why there is none.
func (s *Spec) Outline(ctx context.Context, from *store.Store, known Known) *Outline {
	plan, err := s.Plan(ctx, from, known)
	var m *manifest.Manifest
	if err == nil {
		m, err = from.Manifest(ctx, plan.Base.ID)
	}
	if err != nil {
		o := Refused(err)
		o.Folder = from.Identity()
		return o
	}
	t := m.Table(plan.Base.Name)
	o := &Outline{
		Folder: from.Identity(), Backup: m.ID, Source: t.Name, SourceID: t.ID, UntilMicros: uint64(plan.Until), Moment: plan.Moment,
		Partitions: s.Partitions, Replicas: s.Replicas, Rows: plan.Base.Rows, RowsUnknown: plan.Base.RowsUnknown, Bytes: s.Bytes(t) + plan.LogBytes,
		LogBytes: plan.LogBytes, Objects: plan.Objects, Segments: len(plan.Segments), Keys: plan.Keys,
		VerifiedUntil: plan.VerifiedUntil, LastVerified: plan.LastVerified, Warnings: plan.Warnings,
	}
	o.TableBytes = new(Spec).Bytes(t)
	_, o.PartitionBytes = s.downloads(t)
	if o.Partitions == 0 {
		o.Partitions = plan.Moment.PartitionsOf(t)
	}
	o.Replicas = cmp.Or(o.Replicas, t.ReplicaCount)
	return o
}

// Refused returns the outline of a restore that cannot be planned.
func Refused(err error) *Outline {
	is := func(kinds ...error) bool {
		return slices.ContainsFunc(kinds, func(kind error) bool { return errors.Is(err, kind) })
	}
	o := &Outline{Refusal: err.Error(), Damaged: is(store.ErrDamaged, manifest.ErrInvalid, archive.ErrDamaged)}
	o.Unreadable = is(store.ErrNoKey) ||
		!o.Damaged && !is(archive.ErrOutside, archive.ErrForked, ErrNoSource, ErrReplaced, store.ErrNoBackup)
	return o
}
