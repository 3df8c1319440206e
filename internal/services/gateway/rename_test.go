package gateway

import (
	"sync/atomic"
	"testing"

	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/wire"
)

func TestRenameNeedsTheFlag(t *testing.T) {
	p := start(t, Options{}).dial()
	p.want("SET a 1\nRENAME a b\nRENAME a a\nRENAMENX a a\nRENAME b b\nMGET a b", "+OK", "-CROSSSLOT RENAME...", "+OK", ":0", "-ERR no such key", "*2", "1", "$-1")
	p = start(t, Options{AtomicPerKey: true}).dial()
	p.want("SET a 1 EXAT 3000000000\nSET b 2\nRENAMENX a b\nRENAME a b\nMGET a b\nEXPIRETIME b", "+OK", "+OK", ":0", "+OK", "*2", "$-1", "1", ":3000000000")
	p.want("MULTI\nRENAME b c\nEXEC", "+OK", "-ERR rename is not allowed inside a transaction", "-EXECABORT...")
}

func TestRenameMovesBothExpiries(t *testing.T) {
	f := start(t, Options{Hashes: true, AtomicPerKey: true})
	p := f.dial()
	p.want("HSET old a 1 b 2\nEXPIREAT old 3000000005\nHEXPIREAT old 3000000007 FIELDS 1 a\nHSETEX k EX 100 FIELDS 1 gone 1", ":2", ":1", "*1", ":1", ":1")
	p.want("RENAME old k\nEXISTS old\nHEXPIRETIME k FIELDS 2 a b\nHGETALL k", "+OK", ":0", "*2", ":3000000007", ":-1", "*4", "a", "1", "b", "2")
	if rows := f.storedRows(); rows != "a5 b5 +5" || f.Rows("t") != 3 {
		t.Errorf("%s, among %d rows", rows, f.Rows("t"))
	}
}

// Each request of RENAME is cut off in turn, before and after its effect.
func TestRenameNeverLosesTheValue(t *testing.T) {
	for _, cut := range []clienttest.Action{clienttest.Answer(wire.ErrInvalidData), clienttest.CutAfter} {
		for at := range int32(2) {
			f := start(t, Options{Hashes: true, AtomicPerKey: true})
			p := f.dial()
			p.want("HSET a f v", ":1")
			var writes atomic.Int32
			f.on(wire.RPCSwapRows, func(clienttest.Request) clienttest.Action {
				if writes.Add(1) == at+1 {
					return cut
				}
				return clienttest.Action{}
			})
			p.want("RENAME a b", "-...")
			if f.Rows("t") == 0 {
				t.Errorf("the value is lost if write %d fails", at)
			}
		}
	}
}

func TestRenameErasesNoWriteInBetween(t *testing.T) {
	f := start(t, Options{Hashes: true, AtomicPerKey: true})
	p := f.dial()
	p.want("HSET a f v", ":1")
	var raced atomic.Bool
	f.on(wire.RPCSwapRows, func(clienttest.Request) clienttest.Action {
		if !raced.Swap(true) {
			must(t, f.table.Set(t.Context(), []byte("a"), []byte("g"), []byte("w")))
		}
		return clienttest.Action{}
	})
	p.want("RENAME a b\nHLEN a\nHGETALL b", "-OUTCOMEUNKNOWN...", ":2", "*2", "f", "v")
}
