package gateway

import (
	"bytes"
	"context"
	"errors"
	"fmt"
)

const (
	errNoSuchKey      = redisError("ERR no such key")
	errRenameTwoSteps = redisError("CROSSSLOT RENAME cannot be atomic for two keys; if it may copy the value and then delete " +
		"the old key, start the gateway with --atomic-per-key")
)

// rename is also RENAMENX. It writes the new key first, and deletes the old one only if that is still what it has copied.
// So a failure can leave both keys, and never neither.
func rename(ctx context.Context, c *call) error {
	from, to := c.args[0], c.args[1]
	onlyNew, same := c.command.name == "renamenx", bytes.Equal(from, to)
	if !same && !c.session.gateway.opts.AtomicPerKey {
		return errRenameTwoSteps
	}
	source, err := c.takeUnless(ctx, from, nil)
	if err != nil {
		return err
	}
	if source == nil {
		return errNoSuchKey
	}
	copied := false
	if !same {
		if copied, err = c.copyTo(ctx, to, source, onlyNew); err != nil {
			return err
		}
	}
	for copied && source != nil { // until ctx ends
		if source, err = c.takeUnless(ctx, from, source); err == nil && source != nil {
			_, err = c.copyTo(ctx, to, source, false)
		}
		if err != nil {
			return redisError(fmt.Sprintf("OUTCOMEUNKNOWN the new key was written, and the old one may still exist: %s", errorText(err)))
		}
	}
	if onlyNew {
		c.flag(copied)
	} else {
		c.ok()
	}
	return nil
}

// takeUnless returns all of a key, or nil if it does not exist. If the key is still as in copied, it deletes the key and returns nil.
func (c *call) takeUnless(ctx context.Context, key []byte, copied *row) (found *row, _ error) {
	err := updatedKey{c.table, string(key)}.alone(&update{ctx: ctx, needs: c.needs(), change: func(r *row) error {
		found = nil
		names, err := r.hash.names()
		switch {
		case err != nil || r.expiries.broken != nil:
			return errors.Join(err, r.expiries.broken)
		case copied != nil && copied.Version == r.Version:
			_, err = r.removeKey()
		case r.Value != nil || len(names) > 0:
			found = r
		}
		return err
	}})
	return found, err
}

// copyTo replaces a key by source. With onlyNew it reports false for a key that exists.
func (c *call) copyTo(ctx context.Context, key []byte, source *row, onlyNew bool) (copied bool, _ error) {
	var needs need
	if c.hashes() {
		needs = wholeKey(nil)
	}
	err := c.update(ctx, key, needs, func(r *row) error {
		kind, err := r.kind()
		if copied = !onlyNew || kind == kindNone; !copied || err != nil {
			return err
		}
		if _, err := r.removeKey(); err != nil {
			return err
		}
		if source.hash != nil {
			for name, f := range source.hash.fields {
				f.set = true
				r.putField(name, f)
			}
			r.expiries = source.expiries
			r.expiries.changed = true
		}
		if source.Value == nil {
			return nil
		}
		return r.set(source.Value, source.Expires)
	})
	return copied, err
}
