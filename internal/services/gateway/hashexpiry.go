package gateway

import (
	"bytes"
	"maps"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/gateway/expiryrow"
)

// This file has the rules for the two expiries of a field: its own, and that of its hash (R4).

var errExpiryUnknown = errorf("the expiry of the hash is unknown, because its first %d fields expire at different times: "+
	"spread the fields over several keys, or write them with the SDK or over HTTP", client.MaxSelectedRows)

// expiries is a hash's expiryrow.Row during an update. Its map is never changed: field.later has the changes.
type expiries struct {
	expiryrow.Row
	present bool
	changed bool
	// latest is no earlier than the row of any field with an own expiry. The row is needed until then.
	latest time.Time
	broken error // the stored row cannot be read
}

func parseExpiries(stored client.Row, now time.Time) expiries {
	e := expiries{present: true, latest: stored.Expires}
	var err error
	if e.Row, err = expiryrow.Parse(stored.Value); err != nil {
		e.broken = errorf("the row %+q of this hash cannot be read: %v: upgrade the gateway, or delete the key", expiryrow.SortKey, err)
	}
	if !e.Key.After(now) { // the fields that are left have their own expiries
		e.Row = expiryrow.Row{}
	}
	return e
}

func (r *row) dropExpiries() {
	r.expiries = expiries{changed: r.expiries.present || r.expiries.changed}
}

// separatesExpiries is false during an upgrade from 0.4.0. A field then has one expiry, which is also its own.
func (r *row) separatesExpiries() bool {
	return r.expiries.present || r.hash.clusterVersion >= expiryrow.ClusterVersion
}

// hashExpiry is the zero time if the hash never expires, or has no field. A field without an expiry spares the
// lookup of the expiryrow.Row. If another client has added that field, a new one then lives longer, and never shorter.
func (r *row) hashExpiry() (time.Time, error) {
	h := r.hash
	if h == nil {
		return time.Time{}, nil
	}
	if !h.knowsExpiries && !h.hasPermanentField() {
		return time.Time{}, keyLifetime(nil)
	}
	if !r.expiries.present {
		return h.lastExpiry()
	}
	if exists, err := h.exists(); !exists {
		return time.Time{}, err
	}
	return r.expiries.Key, r.expiries.broken
}

// lastExpiry is when the last field expires. That is the expiry of a hash without an expiryrow.Row.
func (h *hash) lastExpiry() (last time.Time, _ error) {
	if h.hasPermanentField() {
		return last, nil
	}
	for _, f := range h.fields {
		last = later(last, f.expires)
	}
	if h.all || h.unread != nil && !h.unread.IsZero() && !last.Before(*h.unread) {
		return last, nil
	}
	return last, h.further(errExpiryUnknown)
}

func (h *hash) hasPermanentField() bool {
	for _, f := range h.fields {
		if f.exists && f.expires.IsZero() {
			return true
		}
	}
	return false
}

// fieldTimes reads and sets the own expiries of fields. It is valid until the expiry of the hash changes.
type fieldTimes struct {
	r   *row
	key time.Time // the expiry of the hash; zero unless the row separates expiries
}

func (r *row) fieldTimes() (t fieldTimes, err error) {
	t.r = r
	if r.separatesExpiries() {
		t.key, err = r.hashExpiry()
	}
	return t, err
}

func (t fieldTimes) own(f field) time.Time { return expiryrow.Own(f.expires, f.later, t.key) }

// set gives a field the own expiry that a client asks for, and reports whether that has deleted it. The zero time is none.
func (t fieldTimes) set(name string, at time.Time) (deleted bool, err error) {
	r := t.r
	if deleted, err = r.isOver(at); err != nil {
		return false, err
	}
	if deleted {
		r.putField(name, field{})
		return true, nil
	}
	own, key := roundUp(at), t.key
	if r.hash.defaultTTL > 0 && own.After(key) { // the hash's expiry may be only that default
		r.retime(name, own, time.Time{})
	} else {
		r.retime(name, own, key)
	}
	if e := &r.expiries; !own.IsZero() && r.separatesExpiries() {
		e.present, e.changed = true, true
		e.Key = key
		e.latest = later(e.latest, r.hash.fields[name].expires)
	}
	return false, nil
}

func later(a, b time.Time) time.Time {
	if a.After(b) {
		return a
	}
	return b
}

// retime stores a field's two expiries.
func (r *row) retime(name string, own, key time.Time) {
	f := r.hash.fields[name]
	if stored, beyond := expiryrow.Split(own, key); !stored.Equal(f.expires) || !beyond.Equal(f.later) {
		f.expires, f.later = stored, beyond
		r.putField(name, f)
	}
}

// expireHash gives the hash an expiry that has not passed, or none. Without an expiryrow.Row, that replaces the expiry of
// every field: a row that expires earlier may be from before a later one was added without the gateway.
func (r *row) expireHash(at time.Time) error {
	h, e := r.hash, &r.expiries
	if h == nil || e.present && e.broken == nil && e.Key.IsZero() && at.IsZero() {
		return nil
	}
	unchanged := h.unread != nil && h.unread.Equal(at) && (!e.present || e.Key.Equal(at))
	if !h.all && !unchanged {
		return h.needAll(errHashTooLarge)
	}
	var latest time.Time
	for name, f := range h.fields {
		var own time.Time
		if e.present {
			own = expiryrow.Own(f.expires, f.later, e.Key)
		}
		if f.exists {
			r.retime(name, own, at)
		}
		if !own.IsZero() {
			latest = later(latest, h.fields[name].expires)
		}
	}
	switch {
	case e.broken != nil:
		return e.broken
	case !e.present || !h.all:
	case latest.IsZero():
		r.dropExpiries()
	default:
		e.changed = e.changed || !e.Key.Equal(at)
		e.Key, e.latest = at, latest
	}
	return nil
}

// settleExpiries ends an update, and returns the change of the expiryrow.Row, if there is one.
func (r *row) settleExpiries() ([]client.Change, error) {
	h, e := r.hash, &r.expiries
	if e.broken != nil || !e.changed && (!e.present || len(r.edits) == 0) {
		return nil, nil
	}
	if e.present {
		if exists, err := h.exists(); err != nil {
			return nil, err
		} else if !exists {
			r.dropExpiries()
		}
	}
	change := client.Change{SortKey: []byte(expiryrow.SortKey)}
	if e.present {
		if err := r.applyDefaultTTL(); err != nil {
			return nil, err
		}
		change.Value = expiryrow.Row{Key: e.Key, Later: r.laterExpiries()}.Encode()
		change.Expires = later(e.Key, e.latest)
	}
	if bytes.Equal(change.Value, h.storedExpiries.Value) && change.Expires.Equal(h.storedExpiries.Expires) {
		return nil, nil
	}
	return []client.Change{change}, nil
}

// applyDefaultTTL gives the table's default_ttl to the hash, if the node would give it to a field as if it were the field's own.
// It shortens no own expiry.
func (r *row) applyDefaultTTL() error {
	h, e := r.hash, &r.expiries
	getsDefault := func(edited edit) bool { return h.fields[edited.name].exists && h.fields[edited.name].expires.IsZero() }
	if h.defaultTTL == 0 || !e.Key.IsZero() || !slices.ContainsFunc(r.edits, getsDefault) {
		return nil
	}
	e.Key = roundUp(r.Now.Add(h.defaultTTL))
	if !h.all && !e.Key.After(e.latest) { // an unread field may have that very second as its own
		if err := h.needAll(nil); err != nil {
			return err
		}
	}
	for name, f := range h.fields {
		if f.expires.Equal(e.Key) {
			r.retime(name, f.expires, e.Key)
		}
	}
	for _, edited := range r.edits {
		if getsDefault(edited) {
			r.retime(edited.name, time.Time{}, e.Key)
		}
	}
	return nil
}

// laterExpiries returns expiryrow.Row.Later with the changes of the update.
func (r *row) laterExpiries() map[string]time.Time {
	all := map[string]time.Time{}
	if !r.hash.all {
		maps.Copy(all, r.expiries.Later)
	}
	for name, f := range r.hash.fields {
		delete(all, name)
		if !f.later.IsZero() {
			all[name] = f.later
		}
	}
	return all
}
