package gateway

import (
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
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
		"use HSCAN, with HDEL or HEXPIRE to change it", client.MaxSelectedRows, client.MaxSelectedBytes>>20)
	errExpiryUnknown = errorf("the expiry of the hash is unknown, because its first %d fields all expire: "+
		"spread the fields over several keys, or write them with the SDK or over HTTP", client.MaxSelectedRows)
	errEmptyField = errorf("the field is empty: that row is the key's string, so a field needs at least one byte")
)

// hash is what an update has read of a key's fields, with its changes.
type hash struct {
	read   need
	fields map[string]field // includes the named ones that are missing
	all    bool             // no other field exists
}

type field struct {
	exists  bool
	value   []byte // nil if it is missing, or was not read
	expires time.Time
	set     bool // the update has given it the value
}

// edit is the change of a field.
type edit struct {
	name   string
	before field
}

func rowWithHash(key []byte, read need, found client.Selected) *row {
	r := newRow(key, client.Current{Version: found.Version, Now: found.Now})
	r.hash = &hash{read: read, fields: make(map[string]field, len(found.Rows)+len(read.fields)), all: found.All}
	for _, name := range read.fields {
		r.hash.fields[string(name)] = field{}
	}
	for _, stored := range found.Rows {
		if len(stored.SortKey) > 0 {
			r.hash.fields[string(stored.SortKey)] = field{exists: true, value: stored.Value, expires: stored.Expires}
		} else if r.Value, r.Expires = stored.Value, stored.Expires; r.Value == nil { // a blind need only asks whether it exists
			r.Value = []byte{}
		}
	}
	return r
}

func (r *row) changes() (all []client.Change) {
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
	return all
}

// require returns n as an error unless it has been read.
func (r *row) require(n need) error {
	h := r.hash
	switch {
	case n.isEmpty():
		return nil
	case h == nil, n.first > h.read.first && !h.all, n.values && !h.read.values:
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
	switch {
	case h.read.first < fewRows:
		return someFields(nil)
	case h.read.first < client.MaxSelectedRows:
		return allNames(nil)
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

// expiry is when the last field expires. It is the zero time if some field never does, or there is none.
// No row stores the expiry of a hash, so this is the only rule about it.
func (h *hash) expiry() (last time.Time, _ error) {
	if h == nil {
		return last, nil
	}
	for _, f := range h.fields {
		if f.exists && f.expires.IsZero() {
			return f.expires, nil
		} else if f.expires.After(last) {
			last = f.expires
		}
	}
	if !h.all {
		return last, h.further(errExpiryUnknown)
	}
	return last, nil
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

// setField gives a field a value, with an expiry that a field has had.
func (r *row) setField(name, value []byte, expires time.Time) error {
	if len(name) == 0 {
		return errEmptyField
	}
	if value == nil {
		value = []byte{}
	}
	r.putField(string(name), field{exists: true, value: value, expires: expires, set: true})
	return nil
}

// expireField gives a field an expiry that a client asks for, and reports whether that has deleted it.
func (r *row) expireField(name string, at time.Time) (deleted bool, err error) {
	f := r.hash.fields[name]
	switch deleted, err = r.isOver(at); {
	case deleted:
		r.putField(name, field{})
	case err == nil && !f.expires.Equal(roundUp(at)):
		f.expires = roundUp(at)
		r.putField(name, f)
	}
	return deleted, err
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
		at, err = r.hash.expiry()
	}
	return at, exists, err
}

// expireKey replaces the expiry of the string and of every field; the zero time is none. An expiry that a field had
// of its own is replaced too: it looks like that of an earlier EXPIRE, and keeping that one would break R4.
func (r *row) expireKey(at time.Time) error {
	names, err := r.hash.names()
	for i := 0; i < len(names) && err == nil; i++ {
		_, err = r.expireField(names[i], at)
	}
	if err != nil {
		return err
	}
	if r.Value == nil || r.Expires.IsZero() && at.IsZero() {
		return nil
	}
	return r.renew(at)
}

func (r *row) removeKey() (existed bool, _ error) {
	if err := r.require(allNames(nil)); err != nil {
		return false, err
	}
	names, err := r.hash.names()
	if err != nil {
		return false, err
	}
	existed = r.Value != nil || len(names) > 0
	for _, name := range names {
		r.putField(name, field{})
	}
	r.remove()
	return existed, nil
}
