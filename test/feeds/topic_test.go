package feeds

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"os/exec"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// message is a record of a topic, as `kcat -J` prints it.
type message struct {
	Partition int
	Offset    int64
	Key       string
	Payload   *string
}

// row has the encoding of the feed that it comes from.
type row struct {
	HashKey string `json:"hash_key"`
	SortKey string `json:"sort_key"`
	Value   string
}

func (r row) key() string { return r.HashKey + "/" + r.SortKey }

type event struct {
	Before, After *row
	Op            string
	Source        struct {
		Micros     int64 `json:"ts_us"`
		Partition  int
		Generation uint32
	}
	Resolved *resolved
}

type resolved struct {
	Micros                int64 `json:"ts_us"`
	Partition, Partitions int
	Generation            uint32
	TopicPartition        int   `json:"topic_partition"`
	EndOffset             int64 `json:"end_offset"`
}

func needTool(tb testing.TB, name string) {
	testenv.Slow(tb)
	if _, err := exec.LookPath(name); err != nil {
		tb.Fatalf("%s is missing: sudo apt-get install %[1]s", name)
	}
}

func readTopic(ctx context.Context, broker, topic string) (list []message, err error) {
	out, err := harness.Output(exec.CommandContext(ctx, "kcat", "-C", "-b", broker, "-t", topic, "-e", "-q", "-J"))
	for d := json.NewDecoder(bytes.NewReader(out)); err == nil; {
		var m message
		if err = d.Decode(&m); err == nil {
			list = append(list, m)
		}
	}
	if err == io.EOF {
		return list, nil
	}
	return nil, err
}

// replay is what a consumer has after reading a topic.
type replay struct {
	rows     map[string]string   // by row.key
	history  map[string][]string // the values of each row, in the order of their first arrival
	ops      map[string]int
	replayed int // events that arrived again
	resolved map[int]resolved
	faults   []string // broken promises
}

// consume applies the messages of one generation, and checks their order.
func consume(messages []message, generation uint32) *replay {
	r := &replay{rows: map[string]string{}, history: map[string][]string{}, ops: map[string]int{}, resolved: map[int]resolved{}}
	home, newest, seen := map[string]int{}, map[string]int64{}, map[string]bool{}
	deleted := map[string]bool{} // keys whose last message was a delete, which a tombstone must follow
	for _, m := range messages {
		fault := func(format string, args ...any) {
			r.faults = append(r.faults, fmt.Sprintf("partition %d offset %d, key %s: ", m.Partition, m.Offset, m.Key)+fmt.Sprintf(format, args...))
		}
		if at, ok := home[m.Key]; ok && at != m.Partition {
			fault("the key moved from partition %d", at)
		}
		home[m.Key] = m.Partition
		var e event
		if m.Payload == nil {
			delete(deleted, m.Key)
			continue
		} else if err := json.Unmarshal([]byte(*m.Payload), &e); err != nil {
			fault("%v", err)
			continue
		}
		if e.Resolved != nil && e.Resolved.Generation == generation && e.Resolved.Micros > r.resolved[e.Resolved.Partition].Micros {
			r.resolved[e.Resolved.Partition] = *e.Resolved
		}
		if e.Source.Generation != generation {
			continue
		}
		changed := e.After
		if changed == nil {
			changed, deleted[m.Key] = e.Before, true
			delete(r.rows, changed.key())
		} else {
			r.rows[changed.key()] = changed.Value
		}
		r.ops[e.Op]++
		// A backfill may repeat a value under another timestamp, and a new leader reads it at its own time.
		id := fmt.Sprint(m.Key, e.Source.Micros, changed.Value)
		if seen[id] || e.After != nil && slices.Contains(r.history[changed.key()], changed.Value) {
			r.replayed++
			continue
		}
		if e.Source.Micros < newest[m.Key] {
			fault("a change at %d first arrives after one at %d", e.Source.Micros, newest[m.Key])
		}
		if closed := r.resolved[e.Source.Partition].Micros; e.Source.Micros <= closed {
			fault("a change at %d first arrives after %d was resolved", e.Source.Micros, closed)
		}
		seen[id], newest[m.Key] = true, e.Source.Micros
		if e.After != nil {
			r.history[changed.key()] = append(r.history[changed.key()], changed.Value)
		}
	}
	for _, key := range slices.Sorted(maps.Keys(deleted)) {
		r.faults = append(r.faults, "no tombstone follows the delete of "+key)
	}
	return r
}

// resolvedTo returns the time up to which the consumer has every change, 0 if there is none.
func (r *replay) resolvedTo() int64 {
	low := r.resolved[0]
	for p := range low.Partitions {
		if r.resolved[p].Partitions != low.Partitions {
			return 0
		}
		low.Micros = min(low.Micros, r.resolved[p].Micros)
	}
	return low.Micros
}

// checkAcknowledged checks that each acknowledged value of a row arrived, in order.
func (r *replay) checkAcknowledged(acked map[string][]string) {
	for key, want := range acked {
		got := slices.DeleteFunc(slices.Clone(r.history[key]), func(v string) bool { return !slices.Contains(want, v) })
		if !slices.Equal(got, want) {
			r.faults = append(r.faults, fmt.Sprintf("row %s: acknowledged %v, the feed has %v", key, want, got))
		}
	}
}

// differences describes how rows differ from a scan.
func differences(got, want map[string]string) (list []string) {
	all := maps.Clone(want)
	maps.Copy(all, got)
	for _, key := range slices.Sorted(maps.Keys(all)) {
		a, inFeed := got[key]
		if b, inTable := want[key]; a != b || inFeed != inTable {
			list = append(list, fmt.Sprintf("row %s is %q (%t) by the feed, and %q (%t) in the table", key, a, inFeed, b, inTable))
		}
	}
	return list
}

func report(tb testing.TB, what string, faults []string) {
	tb.Helper()
	if len(faults) > 0 {
		tb.Errorf("%s: %d faults, among them:\n%s", what, len(faults), strings.Join(faults[:min(len(faults), 10)], "\n"))
	}
}

func TestCheckerFindsPlantedFaults(t *testing.T) {
	put := func(partition int, value string, at int) message {
		const text = `{"after":{"hash_key":"a","value":%q},"op":"c","source":{"ts_us":%d,"generation":1}}`
		return message{Partition: partition, Key: "a", Payload: new(fmt.Sprintf(text, value, at))}
	}
	remove := message{Key: "a", Payload: new(`{"before":{"hash_key":"a"},"op":"d","source":{"ts_us":15,"generation":1}}`)}
	closed := message{Key: "r", Payload: new(`{"resolved":{"ts_us":20,"partitions":1,"generation":1}}`)}
	one, two := put(0, "1", 10), put(0, "2", 20)
	for want, messages := range map[string][]message{
		"":                        {one, remove, {Key: "a"}, two, closed, one, two},
		"the key moved":           {one, put(1, "2", 20)},
		"after one at 20":         {two, one, two},
		"after 20 was resolved":   {one, closed, two},
		"the feed has [2]":        {two},
		`is "1" (true) by the`:    {one, two, one},
		"no tombstone follows":    {one, remove, two},
		`is "" (false) by the fe`: {one, two, remove, {Key: "a"}},
	} {
		r := consume(messages, 1)
		r.checkAcknowledged(map[string][]string{"a/": {"1", "2"}})
		found := strings.Join(append(r.faults, differences(r.rows, map[string]string{"a/": "2"})...), "\n")
		if !strings.Contains(found, want) || want == "" && found != "" {
			t.Errorf("found %q, want %q", found, want)
		}
	}
}
