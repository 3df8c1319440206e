package gateway

import (
	"bytes"
	"cmp"
	"context"
	"errors"
)

// Commands that wait for EXEC are bounded for one connection, and for all.
const (
	maxTransactionBytes = 32 << 20
	maxQueuedBytes      = 256 << 20
	queuedOverheadBytes = 200
)

const (
	errSeveralKeys = errSecondKey + "; if it is only a batch, start the gateway with --atomic-per-key, " +
		"or send it as a pipeline without MULTI"
	errWatchedKeys = redisError("CROSSSLOT a transaction with WATCH is atomic for one key, and this one uses a second")
	errWatchFailed = redisError("ERR its WATCH has failed")
	errEarlier     = redisError("ERR a command was refused")
)

// transaction is what a connection has sent for its next EXEC.
type transaction struct {
	open    bool // by MULTI
	queued  []call
	bytes   int64
	refused error // why EXEC will fail

	key      []byte // the first that was watched or queued
	several  bool   // there are others, which Options.AtomicPerKey allows
	watched  bool
	database *database // of key, at WATCH
	version  int64     // of key, at WATCH
}

// endTransaction returns the session's transaction, and gives it a new one.
func (s *session) endTransaction() *transaction {
	t := s.transaction
	s.transaction = transaction{}
	s.gateway.queuedBytes.Add(-t.bytes)
	return &t
}

// queue adds a prepared command to the open transaction.
func (s *session) queue(c call, r request) error {
	t := &s.transaction
	if !c.command.nests() {
		return errorf("%s is not allowed inside a transaction", c.command.name)
	}
	if c.changesDatabase() {
		return errOtherDatabase
	}
	c.args = make([][]byte, len(c.args)) // without the buffer that they have arrived in
	for i, arg := range r.args[1:] {
		c.args[i] = bytes.Clone(arg)
	}
	for _, key := range c.command.keys(c.args) {
		switch {
		case t.key == nil || bytes.Equal(key, t.key):
			t.key = key
		case t.watched:
			return errWatchedKeys
		case !s.gateway.opts.AtomicPerKey:
			return errSeveralKeys
		default:
			t.several = true
		}
	}
	if t.refused != nil {
		return nil
	}
	size := int64(r.bytes + queuedOverheadBytes)
	if c.script != nil {
		size += int64(len(c.script.text))
	}
	if t.bytes+size > maxTransactionBytes || s.gateway.queuedBytes.Load()+size > maxQueuedBytes {
		return errorf("the transaction is too large: the gateway holds %d MiB for one, and %d MiB for all",
			maxTransactionBytes>>20, maxQueuedBytes>>20)
	}
	t.queued, t.bytes = append(t.queued, c), t.bytes+size
	s.gateway.queuedBytes.Add(size)
	return nil
}

// refuse makes EXEC fail, because a command could not be queued.
func (t *transaction) refuse(err error) {
	if !errors.Is(err, errSeveralKeys) && !errors.Is(err, errWatchedKeys) && !errors.Is(err, errOtherDatabase) { // some clients show only EXEC's error
		err = errEarlier
	}
	t.refused = cmp.Or(t.refused, err)
}

func multi(_ context.Context, c *call) error {
	if c.session.transaction.open {
		return errorf("MULTI calls can not be nested")
	}
	c.session.transaction.open = true
	c.ok()
	return nil
}

func discard(_ context.Context, c *call) error {
	if !c.session.transaction.open {
		return errorf("DISCARD without MULTI")
	}
	c.session.endTransaction()
	c.ok()
	return nil
}

func unwatch(_ context.Context, c *call) error {
	if c.row == nil { // EXEC has done it otherwise
		c.session.endTransaction()
	}
	c.ok()
	return nil
}

// beforeWatch refuses the next EXEC until watch has succeeded: a pipeline does not wait for that.
func beforeWatch(c *call) error {
	t := &c.session.transaction
	if t.open {
		return errorf("WATCH inside MULTI is not allowed")
	}
	if !sameKeys(c.args) || t.watched && !bytes.Equal(t.key, c.key()) {
		t.refused = errWatchedKeys
		return errWatchedKeys
	}
	if t.watched && t.database != c.session.database {
		t.refused = errWatchedDatabase
		return errWatchedDatabase
	}
	t.refused = cmp.Or[error](t.refused, errWatchFailed)
	return checkKey("key", c.key())
}

func watch(ctx context.Context, c *call) error {
	t := &c.session.transaction
	err := c.view(ctx, c.key(), func(r *row) error {
		if r.hash != nil && !r.hash.all {
			return errHashTooLarge
		}
		if !t.watched {
			t.watched = true
			t.key = bytes.Clone(c.key())
			t.version = r.Version
			t.database = c.session.database
		}
		return nil
	})
	if err == nil && t.refused == errWatchFailed {
		t.refused = nil
	}
	c.ok()
	return err
}

// beforeExec ends the transaction, also if the table then turns out to be unreachable.
func beforeExec(c *call) error {
	if !c.session.transaction.open {
		return errorf("EXEC without MULTI")
	}
	c.transaction = c.session.endTransaction()
	if t := c.transaction; t.watched && t.database != c.session.database {
		t.refused = errWatchedDatabase
	}
	switch c.transaction.refused {
	case nil:
		return nil
	case errEarlier:
		return redisError("EXECABORT Transaction discarded because of previous errors.")
	}
	return redisError("EXECABORT Transaction discarded: " + c.transaction.refused.Error())
}

func exec(ctx context.Context, c *call) error {
	t := c.transaction
	if t.several {
		return c.execPerKey(ctx, t.queued)
	}
	var needs need
	if t.watched && c.hashes() { // which gives the version that WATCH got
		needs = allValues(nil)
	}
	for i := range t.queued {
		needs = needs.and(t.queued[i].needs())
	}
	return c.atomically(ctx, t.key, needs, func(r *row) error {
		if t.watched && (r.isChanged() || r.Version != t.version) {
			c.nullArray()
			return nil
		}
		c.array(len(t.queued))
		for _, q := range t.queued {
			reply, err := q.within(ctx, r)
			if err != nil {
				return err
			}
			if c.buf = append(c.buf, reply...); len(c.buf) > maxReplyBytes {
				return errReplyTooLarge
			}
		}
		return nil
	})
}
