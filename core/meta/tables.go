package meta

import (
	"cmp"
	"errors"
	"fmt"
	"maps"
	"math/bits"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/meta/internal/links"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// outcome is the result of a client's request.
type outcome struct {
	code  wire.ErrorCode
	hint  string
	cause errcode.Code // admin.Failure.Cause
}

func (o outcome) ok() bool { return o.code == wire.ErrOK }

var done = outcome{code: wire.ErrOK}

func failed(code wire.ErrorCode, format string, args ...any) outcome {
	return outcome{code: code, hint: fmt.Sprintf(format, args...)}
}

// appType is the only table type.
const appType = "pegasus"

// maxNameBytes bounds the name of a table.
const maxNameBytes = 256

// maxHoldSeconds bounds the retention of a dropped table to about 300 years. A longer one could
// overflow the expiry time, which would then seem to have passed.
const maxHoldSeconds = 300 * 365 * 24 * 3600

// CheckTableName validates a table name.
func CheckTableName(name string) error {
	if name == "" || len(name) > maxNameBytes {
		return fmt.Errorf("table name of %d characters: want 1 to %d", len(name), maxNameBytes)
	}
	for _, c := range name {
		if !strings.ContainsRune("0123456789ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz_.:", c) {
			return fmt.Errorf("table name %q: only ASCII letters, digits and _ . : are allowed", name)
		}
	}
	return nil
}

// filling names the job that fills a new table; see metaapi.Table.Filling.
type filling struct {
	job            string // "" = none
	restoredMicros uint64
	readOnly       string // of a copy that a link will fill
}

// createTable stages a new table, whose partitions reconcile places later, or finds an existing
// one.
func (tx *tx) createTable(name string, o wire.CreateAppOptions, by filling) (id int32, _ outcome) {
	if o.ReplicaCount == 0 {
		o.ReplicaCount = int32(tx.l.opts.Replicas)
	}
	o.AppType = cmp.Or(o.AppType, appType)
	if by.job != "" {
		o.Envs = tx.state().restoredEnvs(o.Envs, o.ReplicaCount)
	} else if out := tx.state().checkHomes(nil, o.Envs); !out.ok() {
		return -1, out
	}
	if out := tx.checkNewTable(name, o); !out.ok() {
		return -1, out
	}
	if t := tx.state().tableByName(name); t != nil {
		return tx.sameTable(t, o)
	}
	if tx.state().openNodes() < o.ReplicaCount { // the table would wait for an operator
		return -1, failed(wire.ErrInvalidParameters, "replica count %d: too many nodes are draining: add a node, or run pegasus node undrain", o.ReplicaCount)
	}
	if out := tx.l.nodes.checkRoomForTable(o.PartitionCount, o.ReplicaCount); !out.ok() {
		return -1, out
	}
	set := tx.state().settings
	id = tx.newTableID(&set)
	t := &metaapi.Table{
		ID: id, Name: name, Status: metaapi.TableCreating, PartitionCount: o.PartitionCount, ReplicaCount: o.ReplicaCount,
		Envs: o.Envs, CreateUnix: tx.now.Unix(), AppType: o.AppType, AtomicIdempotent: o.AtomicIdempotent,
		Filling: by.job, RestoredMicros: by.restoredMicros, ReadOnly: by.readOnly,
	}
	set.inherit(t, set.Vacated[name], tx.now)
	tx.putSettings(set)
	tx.putTable(t)
	tx.l.log.Info("create table", "table", name, "id", id, "partitions", o.PartitionCount, "replicas", o.ReplicaCount)
	return id, done
}

func (tx *tx) checkNewTable(name string, o wire.CreateAppOptions) outcome {
	s := tx.l.s
	if out := tx.l.state.frozen(); !out.ok() {
		return out
	}
	if err := CheckTableName(name); err != nil {
		return failed(wire.ErrInvalidParameters, "%v", err)
	}
	if n := o.PartitionCount; n < 2 || n > s.opts.MaxPartitions || bits.OnesCount32(uint32(n)) != 1 {
		return failed(wire.ErrInvalidParameters, "partition count %d: want a power of two from 2 to %d", n, s.opts.MaxPartitions)
	}
	if out := tx.l.allowPartitions(o.PartitionCount); !out.ok() {
		return out
	}
	if out := tx.l.nodes.checkReplicas(o.ReplicaCount); !out.ok() {
		return out
	}
	if o.AppType != appType {
		return failed(wire.ErrInvalidParameters, "table type %q: only %q exists", o.AppType, appType)
	}
	for _, key := range sortedKeys(o.Envs) {
		if err := tx.l.checkEnv(key, o.Envs[key]); err != nil {
			return failed(wire.ErrInvalidParameters, "%v", err)
		}
	}
	if out := tx.state().checkSitesFit(&metaapi.Table{ReplicaCount: o.ReplicaCount, Envs: o.Envs}); !out.ok() {
		return out
	}
	return tx.l.state.checkEnvBytes(nil, o.Envs)
}

// frozen fails if the stored meta level is Freezed or lower.
func (s *state) frozen() outcome {
	if level := s.settings.Level; level <= Freezed {
		return failed(wire.ErrStateFreezed, "the meta level is %s: set it to steady or lively first, with admin-cli's meta-level or %s", level, admin.SetLevelRoute.Pattern)
	}
	return done
}

func (lv *liveness) checkReplicas(n int32) outcome {
	if n < 1 || int(n) > lv.opts.MaxReplicas {
		return failed(wire.ErrInvalidParameters, "replica count %d: want 1 to %d", n, lv.opts.MaxReplicas)
	}
	if alive := lv.aliveNodes(); int(n) > alive {
		return failed(wire.ErrInvalidParameters, "replica count %d exceeds the number of live nodes (%d): start more nodes, or choose fewer replicas", n, alive)
	}
	return done
}

// openNodes counts the nodes that are neither removed nor draining.
func (s *state) openNodes() (open int32) {
	for _, n := range s.nodes {
		if !n.Removed && !n.Draining {
			open++
		}
	}
	return open
}

func (tx *tx) sameTable(t *metaapi.Table, o wire.CreateAppOptions) (int32, outcome) {
	same := t.PartitionCount == o.PartitionCount && t.ReplicaCount == o.ReplicaCount && t.AppType == o.AppType && maps.Equal(t.Envs, o.Envs)
	switch {
	case t.Status == metaapi.TableCreating:
		return -1, failed(wire.ErrBusyCreating, "table %q is being created", t.Name)
	case !o.SuccessIfExist:
		return -1, failed(wire.ErrAppExist, "table %q exists, with id %d", t.Name, t.ID)
	case !same:
		return -1, failed(wire.ErrInvalidParameters, "table %q exists, with other options", t.Name)
	}
	return t.ID, done
}

var errDropped = errors.New("the table was dropped before it had all its partitions")

// awaitPlaced calls f once all partitions of the table are stored, or with errDropped. Call it with mu held.
func (s *Service) awaitPlaced(id int32, f func(error)) {
	l := s.lead
	switch {
	case l == nil:
		s.answer(f, errNotLeading)
	case l.state.tables[id] != nil && l.state.placed(l.state.tables[id]):
		s.answer(f, nil)
	default:
		l.waiters[id] = append(l.waiters[id], f)
		l.reconcile(s.opts.Now())
	}
}

// readyTable returns a table that exists and is not being created.
func (s *state) readyTable(name string) (*metaapi.Table, outcome) {
	t := s.tableByName(name)
	switch {
	case t == nil:
		return nil, failed(wire.ErrAppNotExist, "there is no table %q", name)
	case t.Status == metaapi.TableCreating:
		return nil, failed(wire.ErrBusyCreating, "table %q is being created", name)
	}
	return t, done
}

// peersOfTable lists the clusters to poll before a table is dropped, which ends its link in the pair.
func peersOfTable(s *Service, name string) []links.Peer {
	return s.links.PeersToConfirm(func(k *links.Link) bool { return k.Table == name })
}

func (tx *tx) dropTable(name string, o wire.DropAppOptions, requested time.Time) outcome {
	old, out := tx.l.state.tableNamed(name)
	switch {
	case !out.ok() && o.SuccessIfNotExist:
		return done
	case !out.ok():
		return out
	case tx.beingFilled(old):
		return failed(wire.ErrBusyCreating, "table %q is being filled by job %s: run pegasus job cancel %[2]s first", name, old.Filling)
	}
	if names := tx.state().LinksOutsidePair(old.ID); len(names) > 0 {
		return failed(wire.ErrInvalidState, "table %q is duplicated by link %s: run pegasus link rm first",
			name, strings.Join(names, ", "))
	}
	if out := outcomeOf(links.CheckNoFeeds(old)); !out.ok() {
		return out
	}
	hold := int64(tx.l.opts.DropHold / time.Second)
	if o.ReserveSeconds > 0 {
		hold = o.ReserveSeconds
	}
	if hold > maxHoldSeconds {
		return failed(wire.ErrInvalidParameters, "table %q: cannot retain its data for %d seconds: the limit is %d", name, hold, maxHoldSeconds)
	}
	t := *old
	t.Status = metaapi.TableDropped
	t.DropUnix = tx.now.Unix()
	t.DropExpireUnix = tx.now.Unix() + hold
	tx.links().DropPairLink(&t, requested)
	startDrain(&t)
	set := tx.state().settings
	set.vacate(old)
	tx.putSettings(set)
	tx.putTable(&t)
	tx.l.log.Info("drop table", "table", t.Name, "id", t.ID, "recall_until", time.Unix(t.DropExpireUnix, 0).UTC())
	return done
}

// recallTable restores a dropped table, with its id and its data.
func (tx *tx) recallTable(id int32, newName string) (*metaapi.Table, outcome) {
	old := tx.state().tables[id]
	switch {
	case old == nil || old.Status == metaapi.TableDropped && tx.now.Unix() >= old.DropExpireUnix:
		return nil, failed(wire.ErrAppNotExist, "there is no dropped table with id %d, or its retention has expired: see pegasus table ls --all", id)
	case old.Status == metaapi.TableCreating:
		return nil, failed(wire.ErrBusyCreating, "table %q is being created", old.Name)
	case old.Filling != "":
		return nil, failed(wire.ErrInvalidState, "table %q cannot be recalled: it was dropped before a job had finished filling it", old.Name)
	case old.Status == metaapi.TableAvailable:
		return nil, failed(wire.ErrAppExist, "table %q with id %d is not dropped", old.Name, id)
	}
	t := *old
	if newName != "" {
		t.Name = newName
	}
	if out := tx.freeName(t.Name); !out.ok() {
		return nil, out
	}
	t.Status = metaapi.TableCreating // until every partition is seen to serve
	t.DropUnix = 0
	t.DropExpireUnix = 0
	// The table is unlinked, because it has missed its peers' writes meanwhile.
	t.Linked = false
	t.ReadOnly = ""
	t.Turn = ""
	t.NeedsRole = false
	t.Inbound = nil
	t.OtherWriter = t.OtherWriter.Next("", tx.now)
	// Streams restart in a new generation: an archive must not span the time in which the table was
	// dropped, when another table may have had its name.
	t.Streams = nil
	set := tx.state().settings
	set.inherit(&t, append(links.StandingStreams(old), set.Vacated[t.Name]...), tx.now)
	tx.putSettings(set)
	tx.putTable(&t)
	tx.l.log.Info("recall table", "table", t.Name, "id", t.ID)
	return &t, done
}

func (tx *tx) freeName(name string) outcome {
	if err := CheckTableName(name); err != nil {
		return failed(wire.ErrInvalidParameters, "%v", err)
	}
	if t := tx.state().tableByName(name); t != nil {
		return failed(wire.ErrInvalidParameters, "the name %q is taken by the table with id %d: choose another name, or rename that table", name, t.ID)
	}
	return done
}

func (tx *tx) renameTable(oldName, newName string) outcome {
	old, out := tx.state().readyTable(oldName)
	if out.code == wire.ErrAppNotExist && tx.dropped(oldName) {
		return failed(wire.ErrAppDropped, "table %q is dropped: recall it first", oldName)
	}
	if !out.ok() {
		return out
	}
	if out := tx.state().mayRename(old); !out.ok() {
		return out
	}
	if out := tx.freeName(newName); !out.ok() {
		return out
	}
	tx.rename(map[int32]string{old.ID: newName})
	return done
}

func (s *state) mayRename(t *metaapi.Table) outcome {
	if names := s.LinksOutsidePair(t.ID); len(names) > 0 {
		return failed(wire.ErrInvalidState, "table %q is duplicated by link %s, and other clusters know it by this name: run pegasus link rm first, then apply the link with the new name",
			t.Name, strings.Join(names, ", "))
	}
	return outcomeOf(links.CheckNoFeeds(t))
}

// rename gives tables new names, which are free or those of each other.
func (tx *tx) rename(names map[int32]string) {
	set, ids := tx.state().settings, slices.Sorted(maps.Keys(names))
	vacated := set.Vacated // before any entry makes room
	for _, id := range ids {
		set.vacate(tx.state().tables[id])
	}
	for _, id := range ids {
		t, streams := *tx.state().tables[id], vacated[names[id]]
		if holder := tx.state().tableByName(names[id]); holder != nil {
			streams = links.StandingStreams(holder)
		}
		tx.l.log.Info("rename table", "table", t.Name, "to", names[id], "id", id)
		t.Name = names[id]
		set.inherit(&t, streams, tx.now)
		tx.putTable(&t)
		tx.links().RenamePairLink(&t)
	}
	tx.putSettings(set)
}

// swapTables gives the table by the name, and so the clients, of the table name. The old table is
// dropped under the name by, and can be recalled. Clients that still use its id must look up the
// name again, so none keeps writing to the old rows.
func (tx *tx) swapTables(name, by string, requested time.Time) outcome {
	old, out := tx.state().readyTable(name)
	if !out.ok() {
		return out
	}
	next, out := tx.state().readyTable(by)
	if !out.ok() {
		return out
	}
	if old.ID == next.ID {
		return failed(wire.ErrInvalidParameters, "table %q cannot replace itself", name)
	}
	for _, t := range []*metaapi.Table{old, next} {
		if names := tx.state().LinksOutsidePair(t.ID); len(names) > 0 {
			return failed(wire.ErrInvalidState, "table %q is duplicated by link %s: run pegasus link rm first", t.Name, strings.Join(names, ", "))
		}
		if out := outcomeOf(links.CheckNoFeeds(t)); !out.ok() {
			return out
		}
	}
	gone, here := *old, *next
	gone.Name, here.Name = by, name
	set := tx.state().settings
	set.inherit(&here, links.StandingStreams(old), tx.now)
	set.remember(by, links.StandingStreams(next))
	tx.putSettings(set)
	tx.links().DropPairLink(&gone, requested)
	tx.links().RenamePairLink(&here)
	startDrain(&gone)
	gone.Status, gone.DropUnix = metaapi.TableDropped, tx.now.Unix()
	gone.DropExpireUnix = gone.DropUnix + int64(tx.l.opts.DropHold/time.Second)
	tx.putTable(&gone)
	tx.putTable(&here)
	tx.l.log.Info("swap tables", "table", name, "id", here.ID, "dropped", gone.ID, "recall_until", time.Unix(gone.DropExpireUnix, 0).UTC())
	return done
}

// dropped reports whether a dropped table has the name.
func (tx *tx) dropped(name string) bool {
	for _, t := range tx.state().tables {
		if t.Name == name && t.Status == metaapi.TableDropped {
			return true
		}
	}
	return false
}

// updateEnvs changes a table's settings atomically.
func (tx *tx) updateEnvs(q *wire.UpdateAppEnvRequest) outcome {
	return tx.changeEnvs(q.AppName, func(envs map[string]string) outcome {
		switch q.Op {
		case wire.EnvSet:
			return tx.l.setEnvs(envs, q.Keys, q.Values)
		case wire.EnvDel:
			return delEnvs(envs, q.Keys)
		case wire.EnvClear:
			return clearEnvs(envs, q.ClearPrefix)
		}
		return failed(wire.ErrInvalidParameters, "operation %d: want set, del or clear", q.Op)
	})
}

// editEnvs sets and unsets table settings atomically. Unsetting an absent key is no error.
func (tx *tx) editEnvs(table string, set map[string]string, unset []string) outcome {
	return tx.changeEnvs(table, func(envs map[string]string) outcome {
		for _, name := range unset {
			delete(envs, name)
		}
		if len(set) == 0 {
			return done
		}
		var values []string
		names := sortedKeys(set)
		for _, name := range names {
			values = append(values, set[name])
		}
		return tx.l.setEnvs(envs, names, values)
	})
}

func (tx *tx) changeEnvs(table string, edit func(envs map[string]string) outcome) outcome {
	old := tx.state().tableByName(table)
	if old == nil {
		return failed(wire.ErrAppNotExist, "there is no table %q", table)
	}
	envs := map[string]string{}
	maps.Copy(envs, old.Envs)
	out := edit(envs)
	if out.ok() && !maps.Equal(envs, old.Envs) {
		if out := tx.l.state.checkEnvBytes(old.Envs, envs); !out.ok() {
			return out
		}
		if out := tx.state().checkHomes(old.Envs, envs); !out.ok() {
			return out
		}
		t := *old
		t.Envs = envs
		tx.putTable(&t)
	}
	return out
}

func sortedKeys[V any](m map[string]V) []string { return slices.Sorted(maps.Keys(m)) }

func (l *leading) setEnvs(envs map[string]string, names, values []string) outcome {
	if len(names) == 0 || len(names) != len(values) {
		return failed(wire.ErrInvalidParameters, "%d keys and %d values: want the same number of each, at least one", len(names), len(values))
	}
	for i, name := range names {
		if err := l.checkEnv(name, values[i]); err != nil {
			return failed(wire.ErrInvalidParameters, "%v", err)
		}
		envs[name] = values[i]
	}
	return done
}

func delEnvs(envs map[string]string, names []string) outcome {
	if len(names) == 0 {
		return failed(wire.ErrInvalidParameters, "no keys")
	}
	return removeEnvs(envs, func(name string) bool { return slices.Contains(names, name) })
}

func clearEnvs(envs map[string]string, prefix *string) outcome {
	if prefix == nil {
		return failed(wire.ErrInvalidParameters, "no prefix")
	}
	return removeEnvs(envs, func(name string) bool {
		return *prefix == "" || len(name) > len(*prefix)+1 && strings.HasPrefix(name, *prefix+".")
	})
}

func removeEnvs(envs map[string]string, match func(string) bool) outcome {
	var removed []string
	for _, name := range sortedKeys(envs) {
		if match(name) {
			removed = append(removed, "    "+name)
			delete(envs, name)
		}
	}
	if len(removed) == 0 {
		return outcome{code: wire.ErrOK, hint: "no key needed to be deleted"}
	}
	return outcome{code: wire.ErrOK, hint: "deleted keys:\n" + strings.Join(removed, "\n")}
}

// setReplicas changes a table's replica count. Operators then add or remove replicas one by one.
func (tx *tx) setReplicas(name string, n int32) (old int32, _ outcome) {
	t := tx.state().tableByName(name)
	switch {
	case t == nil:
		return 0, failed(wire.ErrAppNotExist, "there is no table %q", name)
	case t.Status != metaapi.TableAvailable:
		return t.ReplicaCount, failed(wire.ErrInvalidState, "table %q is %s", name, t.Status)
	}
	old = t.ReplicaCount
	if out := tx.l.state.frozen(); !out.ok() {
		return old, out
	}
	if out := tx.l.nodes.checkReplicas(n); !out.ok() || n == old {
		return old, out
	}
	c := *t
	c.ReplicaCount = n
	if out := tx.state().checkSitesFit(&c); !out.ok() {
		return old, out
	}
	tx.putTable(&c)
	tx.l.log.Info("change replica count", "table", name, "from", old, "to", n)
	return old, done
}

func (tx *tx) setAtomicIdempotent(name string, on bool) (old bool, _ outcome) {
	t, out := tx.state().readyTable(name)
	if !out.ok() {
		return false, out
	}
	if t.AtomicIdempotent != on {
		c := *t
		c.AtomicIdempotent = on
		tx.putTable(&c)
	}
	return t.AtomicIdempotent, done
}
