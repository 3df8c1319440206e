package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
)

// The types of keys.
const (
	kindNone   = "none"
	kindString = "string"
	kindHash   = "hash"
)

const errWrongType = redisError("WRONGTYPE Operation against a key holding the wrong kind of value")

var (
	errHashTooLarge = errorf("this command must read the whole hash at once, which has over %d fields or %d MiB: "+
		"read it with HSCAN, or delete it with UNLINK outside a transaction", client.MaxSelectedRows, client.MaxSelectedBytes>>20)
	errEmptyField    = errorf("the field is empty: that row is the key's string, so a field needs at least one byte")
	errReservedField = errorf("the field %+q is reserved for the expiries of the hash", expiryrow.SortKey)
)

// hash is what an update has read of a key's fields, with its changes.
type hash struct {
	read   need
	fields map[string]field // includes the named ones that are missing
	all    bool             // no other field exists
	unread *time.Time       // the expiry of all other fields, if they are known to have one in common

	storedExpiries client.Row // zero if it is missing, or was not read
	knowsExpiries  bool       // that row was read, or is known to be missing
	clusterVersion int
	defaultTTL     time.Duration
}

type field struct {
	exists  bool
	value   []byte    // nil if it is missing, or was not read
	expires time.Time // of its row
	later   time.Time // see expiryrow.Row.Later
	set     bool      // the update has given it the value
}

// edit is the change of a field.
type edit struct {
	name   string
	before field
}

// isField tells the sort key of a field from those of the key's string and of its expiries.
func isField(sortKey []byte) bool { return len(sortKey) > 0 && string(sortKey) != expiryrow.SortKey }

func rowWithHash(key []byte, read need, found client.Selected) *row {
	r := newRow(key, client.Current{Version: found.Version, Now: found.Now})
	r.hash = &hash{read: read, fields: make(map[string]field, len(found.Rows)+len(read.fields)), all: found.All,
		clusterVersion: found.ClusterVersion, defaultTTL: found.DefaultTTL}
	r.hash.knowsExpiries = read.expiries || found.All
	if found.AllExpiries {
		r.hash.unread = &found.Rows[read.firstRows()-1].Expires
	}
	for _, name := range read.fields {
		r.hash.fields[string(name)] = field{}
	}
	for _, stored := range found.Rows {
		switch {
		case isField(stored.SortKey):
			r.hash.fields[string(stored.SortKey)] = field{exists: true, value: stored.Value, expires: stored.Expires}
		case len(stored.SortKey) > 0 && stored.Value == nil:
			r.hash.knowsExpiries = false
		case len(stored.SortKey) > 0:
			r.hash.knowsExpiries = true
			r.hash.storedExpiries = stored
			r.expiries = parseExpiries(stored, found.Now)
		case stored.Value == nil: // a blind need only asks whether it exists
			r.Value, r.Expires = []byte{}, stored.Expires
		default:
			r.Value, r.Expires = stored.Value, stored.Expires
		}
	}
	for name, own := range r.expiries.Later {
		if f := r.hash.fields[name]; f.exists && f.expires.Equal(r.expiries.Key) { // otherwise another client has replaced the row
			f.later = own
			r.hash.fields[name] = f
		}
	}
	return r
}

// isChanged reports whether the update has changed anything so far.
func (r *row) isChanged() bool { return r.changed || len(r.edits) > 0 || r.expiries.changed }

// changes ends the update.
func (r *row) changes() ([]client.Change, error) {
	all, err := r.settleExpiries()
	if err != nil {
		return nil, err
	}
	if r.changed {
		all = append(all, client.Change{Value: r.Value, Expires: r.Expires, OnlyExpiry: r.Value != nil && !r.assigned})
	}
	seen := make(map[string]bool, len(r.edits))
	for _, e := range r.edits {
		if f := r.hash.fields[e.name]; !seen[e.name] {
			seen[e.name] = true
			all = append(all, client.Change{SortKey: []byte(e.name), Value: f.value, Expires: f.expires, OnlyExpiry: f.exists && !f.set})
		}
	}
	return all, nil
}

// require returns n as an error unless it has been read.
func (r *row) require(n need) error {
	h := r.hash
	switch {
	case n.isEmpty():
		return nil
	case h == nil, n.first > h.read.first && !h.all, n.values && !h.read.values, n.expiries && !h.knowsExpiries:
		return n
	}
	for _, name := range n.fields {
		if f, listed := h.fields[string(name)]; f.exists && f.value == nil || !listed && !h.all {
			return n
		}
	}
	return nil
}

// maxGuessedBytes is the longest argument of a script that is taken for the name of a field.
const maxGuessedBytes = 256

// likelyFields guesses what else a script needs, once it has missed a field.
func (r *row) likelyFields(args [][]byte) need {
	if r.hash != nil && r.hash.all && len(r.hash.fields) <= fewRows {
		return need{first: fewRows, values: true}
	}
	return need{fields: slices.DeleteFunc(slices.Clone(args), func(arg []byte) bool { return len(arg) > maxGuessedBytes })}
}

// further returns the need of more fields, or atLimit if there can be no more.
func (h *hash) further(atLimit error) error {
	if h.read.first < fewRows || !h.read.lifetime && h.read.first < client.MaxSelectedRows {
		return someFields(nil)
	}
	return h.needAll(atLimit)
}

// needAll returns the need of all fields, or atLimit if there are too many.
func (h *hash) needAll(atLimit error) error {
	if h.read.first < client.MaxSelectedRows {
		return wholeKey(nil)
	}
	return atLimit
}

// exists reports whether the key has a field. A nil hash has none.
func (h *hash) exists() (bool, error) {
	if h == nil {
		return false, nil
	}
	for _, f := range h.fields {
		if f.exists {
			return true, nil
		}
	}
	if h.all {
		return false, nil
	}
	return false, h.further(errHashTooLarge)
}

// names returns those of all fields, in order. The command must have needed them.
func (h *hash) names() ([]string, error) {
	if h == nil {
		return nil, nil
	}
	if !h.all {
		return nil, errHashTooLarge
	}
	return slices.DeleteFunc(slices.Sorted(maps.Keys(h.fields)), func(name string) bool { return !h.fields[name].exists }), nil
}

func (r *row) field(name []byte) field { return r.hash.fields[string(name)] }

// putField replaces a field. The zero field deletes it.
func (r *row) putField(name string, f field) {
	r.edits = append(r.edits, edit{name, r.hash.fields[name]})
	r.hash.fields[name] = f
}

// setField gives a field a value, and the expiries that f has.
func (r *row) setField(name, value []byte, f field) error {
	if len(name) == 0 {
		return errEmptyField
	}
	if !isField(name) {
		return errReservedField
	}
	f.value = value
	if value == nil {
		f.value = []byte{}
	}
	f.exists, f.set = true, true
	r.putField(string(name), f)
	return nil
}

// newField returns a field that has only the expiry of the hash. A hash whose fields are all gone starts afresh.
func (r *row) newField() (field, error) {
	if r.expiries.present {
		if exists, err := r.hash.exists(); err != nil {
			return field{}, err
		} else if !exists {
			r.dropExpiries()
		}
	}
	expires, err := r.hashExpiry()
	return field{expires: expires}, err
}

// setFields counts the new fields. pairs alternates between names and values. A field loses its own expiry, unless keepTTL is set.
func (r *row) setFields(pairs [][]byte, keepTTL bool) (added int64, _ error) {
	fresh, err := r.newField()
	if err != nil {
		return 0, err
	}
	for pair := range slices.Chunk(pairs, 2) {
		f := r.field(pair[0])
		if !f.exists {
			added++
		}
		if !f.exists || !keepTTL {
			f = fresh
		}
		if err := r.setField(pair[0], pair[1], f); err != nil {
			return 0, err
		}
	}
	return added, nil
}

// replaceValue keeps the expiry of a field, and gives a new one that of the hash.
func (r *row) replaceValue(name, value []byte) (err error) {
	f := r.field(name)
	if !f.exists {
		if f, err = r.newField(); err != nil {
			return err
		}
	}
	return r.setField(name, value, f)
}

// The following are about the whole key, which may have both a string and a hash.

func (r *row) kind() (string, error) {
	if r.Value != nil {
		return kindString, nil
	}
	if exists, err := r.hash.exists(); !exists {
		return kindNone, err
	}
	return kindHash, nil
}

// checkHash refuses a key that has only a string.
func (r *row) checkHash() error {
	if r.Value == nil {
		return nil
	}
	if exists, err := r.hash.exists(); exists || err != nil {
		return err
	}
	return errWrongType
}

func (r *row) keyExpiry() (at time.Time, exists bool, err error) {
	if r.Value != nil {
		return r.Expires, true, nil
	}
	if exists, err = r.hash.exists(); exists {
		at, err = r.hashExpiry()
	}
	return at, exists, err
}

// expireKey replaces the expiry of the string and of the hash; the zero time is none.
func (r *row) expireKey(at time.Time) error {
	over, err := r.isOver(at)
	if over {
		_, err = r.removeKey()
	} else if err == nil {
		err = r.expireHash(roundUp(at))
	}
	if err != nil || r.Value == nil || r.Expires.IsZero() && at.IsZero() {
		return err
	}
	return r.renew(at)
}

func (r *row) removeKey() (existed bool, _ error) {
	if r.hash != nil {
		if err := r.require(wholeKey(nil)); err != nil {
			return false, err
		}
	}
	names, err := r.hash.names()
	if err != nil {
		return false, err
	}
	existed = r.Value != nil || len(names) > 0
	for _, name := range names {
		r.putField(name, field{})
	}
	r.dropExpiries()
	r.remove()
	return existed, nil
}
