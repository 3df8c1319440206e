package kv

import (
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Writing is the circumstances of a write.
type Writing struct {
	Share             string // ends the sort keys of the rows that only this site writes
	Now               uint32 // seconds since keys.EpochUnixSeconds
	DefaultTTLSeconds uint32 // of the table, 0 = none
	// Loading is the timetag of a running bulk load, which may replace the rows with lower ones; 0 = none.
	Loading hlc.Timetag
	// MaxRenewedBytes bounds the stored rows that one request writes again.
	MaxRenewedBytes int
}

// expiry is the expiry time that a row is stored with, where the request asks for asked (0 = never).
func (w Writing) expiry(asked uint32) uint32 {
	if asked == 0 && w.DefaultTTLSeconds > 0 {
		return w.Now + w.DefaultTTLSeconds
	}
	return asked
}

// RouteOf is the latch of the rows of an encoded key: its hash key. Rows without one share a latch, since one request may touch
// several of them.
func RouteOf(key []byte) []byte {
	hashKey, _, err := keys.Split(key)
	if err != nil {
		return nil
	}
	return hashKey
}

// validKey says whether a row may be stored under key. The protocol has no such rule, but what is no encoded key has no partition, and
// some of it would hit the replica's own records.
func validKey(key []byte) bool {
	_, _, err := keys.Split(key)
	return err == nil
}

// Put resolves PUT. dst is reused for the result of this and all the others. Nothing is appended where the response has an error.
func (w Writing) Put(dst []mutation.Mutation, req *wire.UpdateRequest, resp *wire.UpdateResponse) []mutation.Mutation {
	if !validKey(req.Key) {
		resp.Error = wire.StatusInvalidArgument
		return dst
	}
	return append(dst, w.put(req.Key, req.Value, uint32(req.ExpireTSSeconds)))
}

func (w Writing) put(key, value []byte, expire uint32) mutation.Mutation {
	return mutation.Mutation{Op: mutation.OpPut, Key: key, Value: value, ExpireTS: w.expiry(expire)}
}

// Remove resolves REMOVE.
func (w Writing) Remove(dst []mutation.Mutation, key []byte, resp *wire.UpdateResponse) []mutation.Mutation {
	if !validKey(key) {
		resp.Error = wire.StatusInvalidArgument
		return dst
	}
	return append(dst, remove(key))
}

func remove(key []byte) mutation.Mutation {
	return mutation.Mutation{Op: mutation.OpDelete, Key: key}
}

// MultiPut resolves MULTI_PUT.
func (w Writing) MultiPut(dst []mutation.Mutation, req *wire.MultiPutRequest, resp *wire.UpdateResponse) []mutation.Mutation {
	if len(req.KVs) == 0 || keys.CheckHashKey(req.HashKey) != nil {
		resp.Error = wire.StatusInvalidArgument
		return dst
	}
	last := newLastPerKey(dst, len(req.KVs))
	for i := range req.KVs {
		key := keys.Encode(req.HashKey, req.KVs[i].Key)
		last.add(w.put(key, req.KVs[i].Value, uint32(req.ExpireTSSeconds)))
	}
	return last.muts
}

// MultiRemove resolves MULTI_REMOVE.
func (w Writing) MultiRemove(dst []mutation.Mutation, req *wire.MultiRemoveRequest, resp *wire.MultiRemoveResponse) []mutation.Mutation {
	if len(req.SortKeys) == 0 || keys.CheckHashKey(req.HashKey) != nil {
		resp.Error = wire.StatusInvalidArgument
		return dst
	}
	last := newLastPerKey(dst, len(req.SortKeys))
	for _, sortKey := range req.SortKeys {
		last.add(remove(keys.Encode(req.HashKey, sortKey)))
	}
	resp.Count = int64(len(req.SortKeys))
	return last.muts
}

// lastPerKey collects mutations so that of those on one key the last one is left (K2).
type lastPerKey struct {
	muts []mutation.Mutation
	at   map[string]int // index by key; nil while comparing with each is cheaper
}

// fewKeys is up to how many keys comparing with each is cheaper than a map.
const fewKeys = 8

func newLastPerKey(dst []mutation.Mutation, count int) lastPerKey {
	l := lastPerKey{muts: dst}
	if count > fewKeys {
		l.at = make(map[string]int, count)
	}
	return l
}

func (l *lastPerKey) add(m mutation.Mutation) {
	if i, ok := l.find(m.Key); ok {
		l.muts[i] = m
		return
	}
	if l.at != nil {
		l.at[string(m.Key)] = len(l.muts)
	}
	l.muts = append(l.muts, m)
}

func (l *lastPerKey) find(key []byte) (int, bool) {
	if l.at != nil {
		i, ok := l.at[string(key)]
		return i, ok
	}
	for i := range l.muts {
		if string(l.muts[i].Key) == string(key) {
			return i, true
		}
	}
	return 0, false
}

// Incr resolves INCR.
func (w Writing) Incr(dst []mutation.Mutation, r Reader, req *wire.IncrRequest, resp *wire.IncrResponse) ([]mutation.Mutation, error) {
	if !validKey(req.Key) {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	v, exists, err := live(r, req.Key, w.Now, nil)
	if err != nil {
		resp.Error = wire.StatusIOError
		return dst, err
	}
	old, ok := counter(v.Data)
	if !ok || req.Decimal && exists && string(v.Data) != strconv.FormatInt(old, 10) {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	sum, ok := addInt64(old, req.Increment)
	if !ok {
		resp.Error, resp.NewValue = wire.StatusInvalidArgument, old
		return dst, nil
	}
	resp.NewValue = sum
	return append(dst, w.put(req.Key, strconv.AppendInt(nil, sum, 10), incrExpiry(v.ExpireTS, req.ExpireTSSeconds))), nil
}

// IncrShare resolves INCR_SHARE. It refuses a default TTL, under which the shares of one counter would
// expire at different times.
func (w Writing) IncrShare(dst []mutation.Mutation, r Reader, req *wire.IncrRequest, resp *wire.IncrResponse) ([]mutation.Mutation, error) {
	if len(RouteOf(req.Key)) == 0 || req.ExpireTSSeconds <= 0 && w.DefaultTTLSeconds > 0 {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	own := *req
	own.Key, resp.Share = append(slices.Clip(req.Key), w.Share...), w.Share
	return w.Incr(dst, r, &own, resp)
}

// counter is the number that a counter starts from. A row that does not exist, or is empty, counts from 0.
func counter(data []byte) (int64, bool) {
	if len(data) == 0 {
		return 0, true
	}
	return ParseInt(data)
}

// incrExpiry is the expiry that INCR asks for: above 0 sets it, below 0 clears it, 0 keeps what is stored (0 for a row that is not).
func incrExpiry(stored uint32, asked int32) uint32 {
	if asked == 0 {
		return stored
	}
	return uint32(max(asked, 0))
}

// checked is what a check found.
type checked struct {
	status int32 // StatusOK, StatusTryAgain or StatusInvalidArgument
	exist  bool
	value  []byte
}

// check reads the row and decides the condition.
func (w Writing) check(r Reader, key []byte, typ wire.CheckType, operand []byte) (checked, error) {
	v, exist, err := live(r, key, w.Now, nil)
	if err != nil {
		return checked{status: wire.StatusIOError}, err
	}
	c := checked{exist: exist, value: v.Data}
	switch check(typ, exist, v.Data, operand) {
	case failed:
		c.status = wire.StatusTryAgain
	case invalid:
		c.status = wire.StatusInvalidArgument
	case passed:
	}
	return c, nil
}

// CheckAndSet resolves CHECK_AND_SET.
func (w Writing) CheckAndSet(dst []mutation.Mutation, r Reader, req *wire.CheckAndSetRequest, resp *wire.CheckAndSetResponse) ([]mutation.Mutation, error) {
	if !validCheck(req.CheckType) || keys.CheckHashKey(req.HashKey) != nil {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	key := keys.Encode(req.HashKey, req.CheckSortKey)
	c, err := w.check(r, key, req.CheckType, req.CheckOperand)
	resp.Error = c.status
	if req.ReturnCheckValue && err == nil {
		resp.CheckValueReturned = true
		resp.CheckValueExist = c.exist
		resp.CheckValue = c.value
	}
	if c.status != wire.StatusOK {
		return dst, err
	}
	if req.SetDiffSortKey {
		key = keys.Encode(req.HashKey, req.SetSortKey)
	}
	return append(dst, w.put(key, req.SetValue, uint32(req.SetExpireTSSeconds))), nil
}

// CheckAndMutate resolves CHECK_AND_MUTATE.
func (w Writing) CheckAndMutate(dst []mutation.Mutation, r Reader, req *wire.CheckAndMutateRequest, resp *wire.CheckAndMutateResponse) ([]mutation.Mutation, error) {
	if !validMutates(req.MutateList) || !validCheck(req.CheckType) || keys.CheckHashKey(req.HashKey) != nil {
		resp.Error = wire.StatusInvalidArgument
		return dst, nil
	}
	c, err := w.check(r, keys.Encode(req.HashKey, req.CheckSortKey), req.CheckType, req.CheckOperand)
	resp.Error = c.status
	if req.ReturnCheckValue && err == nil {
		resp.CheckValueReturned = true
		resp.CheckValueExist = c.exist
		resp.CheckValue = c.value
	}
	if c.status != wire.StatusOK {
		return dst, err
	}
	last := newLastPerKey(dst, len(req.MutateList))
	for i := range req.MutateList {
		last.add(w.mutate(req.HashKey, &req.MutateList[i]))
	}
	return last.muts, nil
}

// validMutates wants at least one change, and known operations only.
func validMutates(list []wire.Mutate) bool {
	for i := range list {
		if list[i].Operation != wire.MutatePut && list[i].Operation != wire.MutateDelete {
			return false
		}
	}
	return len(list) > 0
}

func (w Writing) mutate(hashKey []byte, m *wire.Mutate) mutation.Mutation {
	key := keys.Encode(hashKey, m.SortKey)
	if m.Operation == wire.MutateDelete {
		return remove(key)
	}
	return w.put(key, m.Value, uint32(m.SetExpireTSSeconds))
}
