package gateway

import (
	"context"
	"errors"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

// maxStageBytes of commands end a stage.
const maxStageBytes = 1 << 20

// call is one execution of a command.
type call struct {
	reply
	session *session
	command *command
	args    [][]byte      // without the command's name
	table   *client.Table // nil for a command that does not reach the cluster
	err     error         // what the reply reports, if anything
	local   bool          // its success says nothing about the cluster

	row         *row         // of the script or transaction that it is part of, if any
	transaction *transaction // of EXEC
	script      *source      // of EVAL; nil if it is unknown
}

// key is the first argument.
func (c *call) key() []byte { return c.args[0] }

// onlyKey returns the key of a command that has at most one, or nil.
func (c *call) onlyKey() []byte {
	if keys := c.command.keys(c.args); len(keys) > 0 {
		return keys[0]
	}
	return nil
}

// submit adds a request to the stage if it can join it, and otherwise runs it after the stage.
func (s *session) submit(ctx context.Context, r request) {
	s.gateway.commands.Add(1)
	c, err := s.prepare(r)
	if err == nil && c.command.before == nil && !s.transaction.open && c.command.hasOneKey(c.args) {
		s.join(ctx, c, r)
	} else {
		s.submitOther(ctx, c, r, err)
	}
}

func (s *session) join(ctx context.Context, c call, r request) {
	s.stage, s.stageBytes = append(s.stage, c), s.stageBytes+r.bytes
	if len(s.stage) >= s.gateway.opts.Pipeline || s.stageBytes >= maxStageBytes {
		s.runStage(ctx)
	}
}

// submitOther is apart from submit because here c escapes to the heap. err is that of prepare.
func (s *session) submitOther(ctx context.Context, c call, r request, err error) {
	queued := s.transaction.open && (err != nil || !c.command.controls)
	if err == nil && c.command.before != nil {
		err = c.command.before(&c)
	}
	if queued && err == nil {
		err = s.queue(c, r)
	}
	if queued && err != nil {
		s.transaction.refuse(err)
	}
	if err == nil && !queued && c.command.hasOneKey(c.args) {
		s.join(ctx, c, r)
		return
	}
	s.runStage(ctx)
	switch {
	case s.ended || ctx.Err() != nil:
	case queued && err == nil:
		s.send([]byte("+QUEUED\r\n"))
		s.gateway.count(&c)
	case err != nil:
		s.send(c.finish(err))
		s.gateway.count(&c)
	case c.command.scope == connection:
		s.send(c.finish(c.command.run(ctx, &c)))
		s.gateway.count(&c)
	default:
		s.stage = append(s.stage, c)
		s.runStage(ctx)
	}
}

// runStage runs the waiting calls and writes their replies (R1).
func (s *session) runStage(ctx context.Context) {
	if len(s.stage) == 0 {
		return
	}
	began := time.Now()
	// A stop does not cancel the stage: that would make the outcome of its writes unknown.
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), s.gateway.opts.Cluster.Timeout)
	defer cancel()
	switch table, err := s.table(ctx, s.database.table); {
	case err != nil:
		for i := range s.stage {
			s.stage[i].finish(err)
		}
	case len(s.stage) > 1 && !slices.ContainsFunc(s.stage, isNotGet):
		getTogether(ctx, table, s.stage)
	case len(s.stage) > 1 && !slices.ContainsFunc(s.stage, isNotHGet):
		for some := range slices.Chunk(s.stage, orderedGets) {
			hgetTogether(ctx, table, some)
		}
	default:
		s.gateway.workers.inKeyOrder(len(s.stage), len(s.stage), func(i int) []byte { return s.stage[i].onlyKey() },
			func(i int) {
				s.stage[i].execute(ctx, table)
			})
	}
	s.gateway.observe(s.stage, began)
	for i := range s.stage {
		c := &s.stage[i]
		if !c.local {
			s.outagesOf(c.command).observe(c.err)
		}
		if c.hangsUp() {
			s.ended = true
			break
		}
		s.send(c.buf)
	}
	s.flush()
	clear(s.stage)
	s.stage, s.stageBytes = s.stage[:0], 0
}

func (c *call) execute(ctx context.Context, table *client.Table) {
	c.table = table
	c.finish(c.command.run(ctx, c))
}

func isNotGet(c call) bool { return c.command.name != "get" }

// getTogether answers a stage of GETs with one request for each partition. It reads a key only once, so
// that a later GET cannot return an older value (R1).
func getTogether(ctx context.Context, table *client.Table, gets []call) {
	rows, rowOf := make([]client.Key, 0, len(gets)), make(map[string]int, len(gets))
	for i := range gets {
		if _, seen := rowOf[string(gets[i].key())]; !seen {
			rowOf[string(gets[i].key())] = len(rows)
			rows = append(rows, client.Key{HashKey: gets[i].key()})
		}
	}
	values, err := table.BatchGet(ctx, rows)
	failed, _ := errors.AsType[*client.BatchError](err) // its only kind of error
	for i := range gets {
		row := rowOf[string(gets[i].key())]
		gets[i].value(values[row])
		if failed != nil {
			gets[i].finish(failed.Items[row])
		}
	}
}

// client.Table.BatchGet keeps the order of so many reads (R1), whose keys and fields have up to so many bytes each.
const (
	orderedGets     = 256
	orderedGetBytes = 1024
)

func isNotHGet(c call) bool {
	return c.command.name != "hget" || !isField(c.args[1]) || len(c.args[0])+len(c.args[1]) > orderedGetBytes
}

// hgetTogether is getTogether for HGET. For a missing field, it then checks that the key is no string.
func hgetTogether(ctx context.Context, table *client.Table, gets []call) {
	rows := make([]client.Key, len(gets))
	for i := range gets {
		rows[i] = client.Key{HashKey: gets[i].args[0], SortKey: gets[i].args[1]}
	}
	values, err := table.BatchGet(ctx, rows)
	failed, _ := errors.AsType[*client.BatchError](err)
	var missed []*call
	rows = rows[:0]
	for i := range gets {
		gets[i].value(values[i])
		if failed != nil {
			gets[i].finish(failed.Items[i])
		}
		if values[i] == nil && gets[i].err == nil {
			missed, rows = append(missed, &gets[i]), append(rows, client.Key{HashKey: gets[i].key()})
		}
	}
	if len(missed) == 0 {
		return
	}
	values, err = table.BatchGet(ctx, rows)
	for i, c := range missed {
		if values[i] != nil || err != nil {
			c.buf = nil
			c.execute(ctx, table)
		}
	}
}

// finish returns the call's reply, which err replaces if it is not nil.
func (c *call) finish(err error) []byte {
	if err != nil {
		c.buf, c.err = nil, err
		c.error(errorText(err))
	}
	return c.buf
}
