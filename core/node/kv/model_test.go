package kv

import (
	"fmt"
	"math/rand/v2"
	"reflect"
	"slices"
	"sort"
	"strconv"
	"strings"
	"testing"

	"github.com/cockroachdb/pebble/vfs"

	"github.com/pegasuskv/pegasus/core/engine"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// The model is a map of what exists, without tombstones, bytes or iterators. Random calls must give the same answers on a partition and
// on the model, and leave the same rows.

// partition is what the calls work on.
type partition interface {
	Reader
	Rows
	apply(muts []mutation.Mutation)
}

type modelKey struct{ hash, sort string }

type modelRow struct {
	value  string
	expire uint32
}

type model struct {
	rows map[modelKey]modelRow
	now  uint32
	ttl  uint32
}

func (m *model) live(k modelKey) (modelRow, bool) {
	r, ok := m.rows[k]
	return r, ok && (r.expire == 0 || r.expire > m.now)
}

func (m *model) put(k modelKey, value string, expire uint32) {
	if expire == 0 && m.ttl > 0 {
		expire = m.now + m.ttl
	}
	m.rows[k] = modelRow{value, expire}
}

// sorted lists the keys that exist, expired ones included, in the order of encoded keys, of one hash key or (all) of the partition.
func (m *model) sorted(hash string, all bool) []modelKey {
	var out []modelKey
	for k := range m.rows {
		if all || k.hash == hash {
			out = append(out, k)
		}
	}
	sort.Slice(out, func(i, j int) bool {
		a, b := out[i], out[j]
		if len(a.hash) != len(b.hash) {
			return len(a.hash) < len(b.hash)
		}
		return a.hash+"\x00"+a.sort < b.hash+"\x00"+b.sort
	})
	return out
}

// run is one random history.
type run struct {
	t   *testing.T
	rng *rand.Rand
	p   partition
	m   *model
}

// The keyspace is small, so that calls meet each other's rows, and its bytes are where the order of keys is delicate.
var (
	someHashes = []string{"", "a", "b", "aa", "\xff"}
	someSorts  = []string{"", "a", "ab", "b", "ba", "\xff", "a\xff", "\x00"}
	someValues = []string{"", "0", "7", "-3", " 0x10", "010", "x", "abc", "9223372036854775807", "-9223372036854775808"}
)

func pick[T any](r *run, from []T) T { return from[r.rng.IntN(len(from))] }

func (r *run) key() modelKey { return modelKey{pick(r, someHashes), pick(r, someSorts)} }

func (r *run) expire() int32 {
	return pick(r, []int32{0, 0, 0, int32(r.m.now) - 1, int32(r.m.now) + 1, int32(r.m.now) + 3, int32(r.m.now) + 100})
}

func (k modelKey) encode() []byte { return keys.Encode([]byte(k.hash), []byte(k.sort)) }

func (r *run) writing() Writing { return Writing{Now: r.m.now, DefaultTTLSeconds: r.m.ttl} }

func (r *run) reading() Reading {
	at := reading()
	at.Now = r.m.now
	return at
}

// same compares an answer with the model's.
func (r *run) same(call string, got, want any) {
	r.t.Helper()
	if !reflect.DeepEqual(got, want) {
		r.t.Fatalf("%s:\n got %+v\nwant %+v", call, got, want)
	}
}

func (r *run) check(err error) {
	r.t.Helper()
	must(r.t, err)
}

// commit applies a result, which holds at most one mutation per key (K2), none where the call failed (K3).
func (r *run) commit(muts []mutation.Mutation, status int32) {
	r.t.Helper()
	seen := map[string]bool{}
	for _, m := range muts {
		if seen[string(m.Key)] {
			r.t.Fatalf("two mutations of key %x", m.Key)
		}
		seen[string(m.Key)] = true
	}
	if status != 0 && len(muts) != 0 {
		r.t.Fatalf("status %d and %d mutations", status, len(muts))
	}
	r.p.apply(muts)
}

func (r *run) put() {
	k, v, e := r.key(), pick(r, someValues), r.expire()
	var resp wire.UpdateResponse
	r.commit(r.writing().Put(nil, &wire.UpdateRequest{Key: k.encode(), Value: []byte(v), ExpireTSSeconds: e}, &resp), resp.Error)
	r.m.put(k, v, uint32(e))
}

func (r *run) remove() {
	k := r.key()
	var resp wire.UpdateResponse
	r.commit(r.writing().Remove(nil, k.encode(), &resp), resp.Error)
	delete(r.m.rows, k)
}

func (r *run) multiPut() {
	hash, e := pick(r, someHashes), r.expire()
	req := &wire.MultiPutRequest{HashKey: []byte(hash), ExpireTSSeconds: e}
	for range r.rng.IntN(12) {
		s, v := pick(r, someSorts), pick(r, someValues)
		req.KVs = append(req.KVs, wire.KeyValue{Key: []byte(s), Value: []byte(v)})
		r.m.put(modelKey{hash, s}, v, uint32(e))
	}
	var resp wire.UpdateResponse
	r.commit(r.writing().MultiPut(nil, req, &resp), resp.Error)
	r.same("multi_put", resp.Error == wire.StatusInvalidArgument, len(req.KVs) == 0)
}

func (r *run) multiRemove() {
	hash := pick(r, someHashes)
	req := &wire.MultiRemoveRequest{HashKey: []byte(hash)}
	for range r.rng.IntN(4) {
		s := pick(r, someSorts)
		req.SortKeys = append(req.SortKeys, []byte(s))
		delete(r.m.rows, modelKey{hash, s})
	}
	var resp wire.MultiRemoveResponse
	r.commit(r.writing().MultiRemove(nil, req, &resp), resp.Error)
	r.same("multi_remove", resp.Count, int64(len(req.SortKeys)))
}

func (r *run) incr() {
	k, add, e := r.key(), pick(r, []int64{0, 1, -1, 1 << 62}), pick(r, []int32{0, 0, -1, int32(r.m.now) + 2})
	var resp wire.IncrResponse
	muts, err := r.writing().Incr(nil, r.p, &wire.IncrRequest{Key: k.encode(), Increment: add, ExpireTSSeconds: e}, &resp)
	r.check(err)
	r.commit(muts, resp.Error)

	row, ok := r.m.live(k)
	if !ok {
		row = modelRow{}
	}
	old, valid := int64(0), true
	if row.value != "" {
		old, valid = oracle(row.value)
	}
	sum := old + add
	switch {
	case !valid:
		r.same("incr of no number", resp, wire.IncrResponse{Error: wire.StatusInvalidArgument})
	case add > 0 && sum < old || add < 0 && sum > old:
		r.same("incr overflow", resp, wire.IncrResponse{Error: wire.StatusInvalidArgument, NewValue: old})
	default:
		r.same("incr", resp, wire.IncrResponse{NewValue: sum})
		expire := row.expire
		if e != 0 {
			expire = uint32(max(e, 0))
		}
		r.m.put(k, strconv.FormatInt(sum, 10), expire)
	}
}

// verdict is the model's own reading of the table of check types; the second result is the error status.
func (r *run) verdict(k modelKey, typ wire.CheckType, operand string) (modelRow, bool, int32) {
	row, ok := r.m.live(k)
	if !ok {
		row = modelRow{}
	}
	a, aOK := oracle(row.value)
	b, bOK := oracle(operand)
	if typ >= wire.CheckIntLess && ok && (!aOK || !bOK) {
		return row, ok, wire.StatusInvalidArgument
	}
	pass := map[wire.CheckType]bool{
		wire.CheckNone:                 true,
		wire.CheckValueNotExist:        !ok,
		wire.CheckValueNotExistOrEmpty: !ok || row.value == "",
		wire.CheckValueExist:           ok,
		wire.CheckValueNotEmpty:        ok && row.value != "",
		wire.CheckMatchAnywhere:        ok && strings.Contains(row.value, operand),
		wire.CheckMatchPrefix:          ok && strings.HasPrefix(row.value, operand),
		wire.CheckMatchPostfix:         ok && strings.HasSuffix(row.value, operand),
		wire.CheckBytesLess:            ok && row.value < operand,
		wire.CheckBytesLessOrEqual:     ok && row.value <= operand,
		wire.CheckBytesEqual:           ok && row.value == operand,
		wire.CheckBytesGreaterOrEqual:  ok && row.value >= operand,
		wire.CheckBytesGreater:         ok && row.value > operand,
		wire.CheckIntLess:              ok && a < b,
		wire.CheckIntLessOrEqual:       ok && a <= b,
		wire.CheckIntEqual:             ok && a == b,
		wire.CheckIntGreaterOrEqual:    ok && a >= b,
		wire.CheckIntGreater:           ok && a > b,
	}[typ]
	if !pass {
		return row, ok, wire.StatusTryAgain
	}
	return row, ok, 0
}

func (r *run) checkAndSet() {
	k, typ, operand := r.key(), wire.CheckType(r.rng.IntN(18)), pick(r, someValues)
	req := &wire.CheckAndSetRequest{
		HashKey: []byte(k.hash), CheckSortKey: []byte(k.sort), CheckType: typ, CheckOperand: []byte(operand),
		SetDiffSortKey: r.rng.IntN(2) == 0, SetSortKey: []byte(pick(r, someSorts)), SetValue: []byte(pick(r, someValues)),
		SetExpireTSSeconds: r.expire(), ReturnCheckValue: r.rng.IntN(2) == 0,
	}
	var resp wire.CheckAndSetResponse
	muts, err := r.writing().CheckAndSet(nil, r.p, req, &resp)
	r.check(err)
	r.commit(muts, resp.Error)

	row, ok, status := r.verdict(k, typ, operand)
	r.same("check_and_set status", resp.Error, status)
	r.same("check_and_set returned", resp.CheckValueReturned, req.ReturnCheckValue)
	if req.ReturnCheckValue {
		r.same("check_and_set exist", resp.CheckValueExist, ok)
		r.same("check_and_set value", string(resp.CheckValue), row.value)
	}
	if status == 0 {
		if req.SetDiffSortKey {
			k.sort = string(req.SetSortKey)
		}
		r.m.put(k, string(req.SetValue), uint32(req.SetExpireTSSeconds))
	}
}

func (r *run) checkAndMutate() {
	k, typ, operand := r.key(), wire.CheckType(r.rng.IntN(18)), pick(r, someValues)
	req := &wire.CheckAndMutateRequest{HashKey: []byte(k.hash), CheckSortKey: []byte(k.sort), CheckType: typ, CheckOperand: []byte(operand)}
	for range 1 + r.rng.IntN(11) {
		req.MutateList = append(req.MutateList, wire.Mutate{
			Operation: wire.MutateOperation(r.rng.IntN(2)), SortKey: []byte(pick(r, someSorts)),
			Value: []byte(pick(r, someValues)), SetExpireTSSeconds: r.expire(),
		})
	}
	var resp wire.CheckAndMutateResponse
	muts, err := r.writing().CheckAndMutate(nil, r.p, req, &resp)
	r.check(err)
	r.commit(muts, resp.Error)

	_, _, status := r.verdict(k, typ, operand)
	r.same("check_and_mutate status", resp.Error, status)
	for _, m := range req.MutateList {
		if status != 0 {
			break
		}
		changed := modelKey{k.hash, string(m.SortKey)}
		if m.Operation == wire.MutateDelete {
			delete(r.m.rows, changed)
		} else {
			r.m.put(changed, string(m.Value), uint32(m.SetExpireTSSeconds))
		}
	}
}

func (r *run) get() {
	k := r.key()
	row, ok := r.m.live(k)
	var get wire.ReadResponse
	r.check(Get(r.p, r.reading(), k.encode(), &get))
	var ttl wire.TTLResponse
	r.check(TTL(r.p, r.reading(), k.encode(), &ttl))
	if !ok {
		r.same("get", get, wire.ReadResponse{Error: wire.StatusNotFound})
		r.same("ttl", ttl, wire.TTLResponse{Error: wire.StatusNotFound})
		return
	}
	r.same("get", string(get.Value), row.value)
	want := int32(-1)
	if row.expire > 0 {
		want = int32(row.expire - r.m.now)
	}
	r.same("ttl", ttl, wire.TTLResponse{TTLSeconds: want})
}

func (r *run) batchGet() {
	req := &wire.BatchGetRequest{}
	var want []string
	for range 1 + r.rng.IntN(5) {
		k := r.key()
		req.Keys = append(req.Keys, wire.FullKey{HashKey: []byte(k.hash), SortKey: []byte(k.sort)})
		if row, ok := r.m.live(k); ok {
			want = append(want, fmt.Sprintf("%q", []string{k.hash, k.sort, row.value}))
		}
	}
	var resp wire.BatchGetResponse
	r.check(BatchGet(r.p, r.reading(), req, &resp))
	var got []string
	for _, d := range resp.Data {
		got = append(got, fmt.Sprintf("%q", []string{string(d.HashKey), string(d.SortKey), string(d.Value)}))
	}
	r.same("batch_get", got, want)
}

func (r *run) count() {
	hash := pick(r, someHashes)
	var want int64
	for _, k := range r.m.sorted(hash, false) {
		if _, ok := r.m.live(k); ok {
			want++
		}
	}
	var resp wire.CountResponse
	r.check(SortKeyCount(r.p, r.reading(), []byte(hash), &resp))
	r.same("sortkey_count", resp, wire.CountResponse{Count: want})
}

// multiGet compares the range form, its incomplete rule included, with a direct reading of the rules over a sorted list.
func (r *run) multiGet() {
	req := &wire.MultiGetRequest{
		HashKey: []byte(pick(r, someHashes)), StartSortKey: []byte(pick(r, someSorts)), StopSortKey: []byte(pick(r, someSorts)),
		StartInclusive: r.rng.IntN(2) == 0, StopInclusive: r.rng.IntN(2) == 0, Reverse: r.rng.IntN(2) == 0,
		MaxKVCount: int32(r.rng.IntN(5)), MaxKVSize: int32(r.rng.IntN(3) * 5), NoValue: r.rng.IntN(3) == 0,
		SortKeyFilterType: wire.FilterType(r.rng.IntN(4)), SortKeyFilterPattern: []byte(pick(r, someSorts)),
	}
	var resp wire.MultiGetResponse
	r.check(MultiGet(r.p, r.p, r.reading(), req, &resp))
	var got []string
	for _, kv := range resp.KVs {
		got = append(got, fmt.Sprintf("%q", []string{string(kv.Key), string(kv.Value)}))
	}
	want, status := r.wantMultiGet(req)
	r.same(fmt.Sprintf("multi_get %+v", req), got, want)
	r.same(fmt.Sprintf("multi_get %+v status", req), resp.Error, status)
}

func (r *run) wantMultiGet(req *wire.MultiGetRequest) (rows []string, status int32) {
	start, stop, pattern := string(req.StartSortKey), string(req.StopSortKey), string(req.SortKeyFilterPattern)
	startIn, stopIn, toEnd := req.StartInclusive, req.StopInclusive, stop == ""
	prefix := req.SortKeyFilterType == wire.FilterMatchPrefix && pattern != ""
	if prefix && pattern > start {
		start, startIn = pattern, true
	}
	belowStop := func(s string) bool { return toEnd || s < stop || s == stop && stopIn }
	aboveStart := func(s string) bool { return s > start || s == start && startIn }
	inPrefix := func(s string) bool { return !prefix || s < pattern || strings.HasPrefix(s, pattern) }
	if !toEnd && (start > stop || start == stop && !(startIn && stopIn)) {
		return nil, 0
	}
	if prefix && start > pattern && !strings.HasPrefix(start, pattern) {
		return nil, 0 // beyond everything with that prefix
	}
	stopsAtExactStop := !toEnd && stopIn && inPrefix(stop)

	walkOver := r.m.sorted(string(req.HashKey), req.Reverse)
	if req.Reverse {
		slices.Reverse(walkOver)
	}
	size, started := 0, false
	for _, k := range walkOver {
		sameHash := k.hash == string(req.HashKey)
		if !started { // the seek: to the first key of the span, or to the last
			if req.Reverse && (r.after(k.hash, string(req.HashKey)) || sameHash && !(belowStop(k.sort) && inPrefix(k.sort))) {
				continue
			}
			if !req.Reverse && !aboveStart(k.sort) {
				continue
			}
			started = true
		}
		if req.MaxKVCount > 0 && len(rows) >= int(req.MaxKVCount) || req.MaxKVSize > 0 && size >= int(req.MaxKVSize) {
			status = wire.StatusIncomplete
			break
		}
		if !sameHash || req.Reverse && !aboveStart(k.sort) || !req.Reverse && !(belowStop(k.sort) && inPrefix(k.sort)) {
			break
		}
		row, ok := r.m.live(k)
		if ok && (filter{typ: req.SortKeyFilterType, pattern: req.SortKeyFilterPattern}).match([]byte(k.sort)) {
			if req.NoValue {
				row.value = ""
			}
			rows = append(rows, fmt.Sprintf("%q", []string{k.sort, row.value}))
			size += len(k.sort) + len(row.value)
		}
		if !req.Reverse && stopsAtExactStop && k.sort == stop || req.Reverse && startIn && k.sort == start {
			break
		}
	}
	if req.Reverse {
		slices.Reverse(rows)
	}
	return rows, status
}

// after says whether hash key a sorts behind b.
func (r *run) after(a, b string) bool { return len(a) > len(b) || len(a) == len(b) && a > b }

// scan walks over everything in batches of a random size.
func (r *run) scan() {
	var want []string
	for _, k := range r.m.sorted("", true) {
		if row, ok := r.m.live(k); ok {
			want = append(want, fmt.Sprintf("%x %q", k.encode(), row.value))
		}
	}
	s, ok := NewScan(&wire.GetScannerRequest{StopKey: partitionEnd, BatchSize: int32(r.rng.IntN(7))}, DefaultLimits(), nil)
	r.same("get_scanner", ok, true)
	var got []string
	for more, next := true, s.First; more; next = s.Next {
		var resp wire.ScanResponse
		var err error
		more, err = next(r.p, r.reading(), &resp)
		r.check(err)
		for _, kv := range resp.KVs {
			got = append(got, fmt.Sprintf("%x %q", kv.Key, kv.Value))
		}
	}
	r.same("scan", got, want)
}

func (r *run) passTime() { r.m.now += uint32(r.rng.IntN(3)) }

func (r *run) setDefaultTTL() { r.m.ttl = pick(r, []uint32{0, 0, 0, 1, 5}) }

// steps runs one random history.
func (r *run) steps(n int) {
	for range n {
		switch r.rng.IntN(14) {
		case 0, 1:
			r.put()
		case 2:
			r.remove()
		case 3:
			r.multiPut()
		case 4:
			r.multiRemove()
		case 5:
			r.incr()
		case 6:
			r.checkAndSet()
		case 7:
			r.checkAndMutate()
		case 8:
			r.get()
		case 9:
			r.batchGet()
		case 10:
			r.count()
		case 11:
			r.scan()
		case 12:
			r.multiGet()
			r.multiGet()
		case 13:
			r.passTime()
			r.setDefaultTTL()
		}
	}
}

// history runs one random history on a partition.
func history(t *testing.T, seed uint64, p partition) {
	r := &run{t: t, rng: rand.New(rand.NewPCG(seed, 1)), p: p, m: &model{rows: map[modelKey]modelRow{}, now: testNow}}
	r.steps(500)
}

func TestRandomCallsAgreeWithTheModel(t *testing.T) {
	testenv.Slow(t)
	for seed := range testenv.Soak[uint64](40, 400) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) { history(t, seed, &memory{}) })
	}
}

// The same on an engine, where deletes are physical.
func TestRandomCallsOnAnEngine(t *testing.T) {
	for seed := range uint64(10) {
		t.Run(fmt.Sprintf("seed=%d", seed), func(t *testing.T) {
			e, err := engine.Open("db", engine.Options{FS: vfs.NewMem()})
			must(t, err)
			history(t, seed, &enginePartition{t: t, Engine: e})
			must(t, e.Close())
		})
	}
}

// enginePartition is a partition on an engine.
type enginePartition struct {
	t *testing.T
	*engine.Engine
	index uint64
}

func (p *enginePartition) Iter(lower, upper []byte) (Iter, error) {
	return p.NewIter(engine.IterOptions{Lower: lower, Upper: upper})
}

func (p *enginePartition) apply(muts []mutation.Mutation) {
	p.index++
	b := p.NewBatch()
	defer b.Close()
	for _, m := range muts {
		if m.Op == mutation.OpDelete {
			b.Delete(m.Key)
			continue
		}
		b.Put(m.Key, mutation.Value{ExpireTS: m.ExpireTS, Timetag: hlc.NewTimetag(hlc.Timestamp(p.index), 1, false), Data: m.Value})
	}
	b.SetApplied(engine.Applied{Index: p.index, Term: 1})
	must(p.t, p.Commit(b))
}
