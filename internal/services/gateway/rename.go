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
	source, err := c.readWhole(ctx, from)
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
	if copied {
		if err := c.removeCopied(ctx, from, source); err != nil {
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

// readWhole returns all of a key, or nil if it does not exist.
func (c *call) readWhole(ctx context.Context, key []byte) (found *row, _ error) {
	err := c.view(ctx, key, func(r *row) error {
		names, err := r.hash.names()
		if r.Value != nil || len(names) > 0 {
			found = r
		}
		return errors.Join(err, r.expiries.broken)
	})
	return found, err
}

// removeCopied deletes a key if it is still as in copied. Copying it again would erase what others have since written to the new key.
func (c *call) removeCopied(ctx context.Context, key []byte, copied *row) error {
	return updatedKey{c.table, string(key)}.alone(&update{ctx: ctx, needs: c.needs(), change: func(r *row) error {
		if r.Version != copied.Version {
			return errorf("another client has changed or deleted the old key meanwhile, or it has expired")
		}
		_, err := r.removeKey()
		return err
	}})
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
