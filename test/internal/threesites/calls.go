package threesites

import (
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/history"
)

// call is an operation of the SDK or of a Redis client. Its Client is the site that sent it.
type call struct {
	history.Op
	err   error
	redis bool
}

// caller identifies a writer or a reader.
type caller struct {
	site  int
	kind  history.Kind
	key   string
	redis bool
}

func (c call) caller() caller { return caller{c.Client, c.Kind, c.Key, c.redis} }

// calls is a history, in which the calls of each caller are in order.
type calls []call

// byProtocol separates the calls of the SDK from those through a gateway.
func (all calls) byProtocol() (sdk, redis calls) {
	return slices.DeleteFunc(slices.Clone(all), func(c call) bool { return c.redis }),
		slices.DeleteFunc(slices.Clone(all), func(c call) bool { return !c.redis })
}

func rowName(hashKey, sortKey string) string { return hashKey + "/" + sortKey }

// check fails unless the history is linearizable, and rows has every acknowledged write and no refused one.
func (all calls) check(rows map[string]bool) error {
	var ops []history.Op
	var oracle history.Oracle[string, bool]
	now := time.Now()
	for _, c := range all {
		if c.err != nil && !c.Unknown {
			continue
		}
		ops = append(ops, c.Op)
		if c.Kind == history.Put && !c.redis {
			if ack := oracle.Add(rowName(c.Key, c.New), history.Write[bool]{Value: true}); c.err == nil {
				ack(now)
			}
		}
	}
	err := oracle.Check(rows, history.Claim{Has: now})
	if problems := history.Check(ops, testenv.Patience); len(problems) > 0 {
		err = errors.Join(err, errors.New(problems[0]))
	}
	return err
}

// pause returns the longest time from a call to its caller's next success, and the call that has ended
// the pause. It considers the calls that were sent between two times, from other sites than the lost one.
func (all calls) pause(lost int, from, to time.Duration) (longest time.Duration, end call) {
	waiting := map[caller]time.Duration{}
	for _, c := range all {
		since, ok := waiting[c.caller()]
		if !ok {
			since = c.Call
		}
		if c.err != nil {
			waiting[c.caller()] = since
			continue
		}
		delete(waiting, c.caller())
		if c.Client != lost && from <= since && since < to && c.Return-since > longest {
			longest, end = c.Return-since, c
		}
	}
	return longest, end
}

// failures returns the errors of the calls that were sent after a time, from other sites than the lost one.
func (all calls) failures(lost int, after time.Duration) (errs []error) {
	for _, c := range all {
		if c.err != nil && c.Client != lost && c.Call >= after {
			errs = append(errs, fmt.Errorf("%s from %s: %w", c.Op, names[c.Client], c.err))
		}
	}
	return errs
}
