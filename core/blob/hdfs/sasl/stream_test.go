package sasl

import (
	"bytes"
	"errors"
	"io"
	"maps"
	"runtime"
	"slices"
	"strings"
	"testing"
	"testing/iotest"

	"github.com/jcmturner/gokrb5/v8/crypto"
	"github.com/jcmturner/gokrb5/v8/iana/etypeID"
	"github.com/jcmturner/gokrb5/v8/types"
)

// pairs make the server's and the client's end of each kind of layer, always with the same keys.
var pairs = map[string]func(testing.TB) (server, client layer){
	"digest integrity":   digestPair(""),
	"digest 3des":        digestPair(cipher3DES),
	"digest rc4":         digestPair(cipherRC4),
	"gss integrity":      gssPair(etypeID.AES256_CTS_HMAC_SHA1_96, 32, false),
	"gss privacy":        gssPair(etypeID.AES256_CTS_HMAC_SHA1_96, 32, true),
	"gss integrity sha2": gssPair(etypeID.AES128_CTS_HMAC_SHA256_128, 16, false),
	"gss privacy sha2":   gssPair(etypeID.AES256_CTS_HMAC_SHA384_192, 32, true),
}

func digestPair(cipher string) func(testing.TB) (layer, layer) {
	return func(tb testing.TB) (layer, layer) {
		d := &digest{cipher: cipher}
		server, err1 := d.layer(toClient, toServer)
		client, err2 := d.layer(toServer, toClient)
		if err := errors.Join(err1, err2); err != nil {
			tb.Fatal(err)
		}
		return server, client
	}
}

func gssPair(keyType int32, keyBytes int, sealed bool) func(testing.TB) (layer, layer) {
	return func(tb testing.TB) (layer, layer) {
		kind, err := crypto.GetEtype(keyType)
		if err != nil {
			tb.Fatal(err)
		}
		key := types.EncryptionKey{KeyType: keyType, KeyValue: make([]byte, keyBytes)}
		client := gssLayer{key: key, etype: kind, sealed: sealed, received: true} // as after a handshake
		server := client
		server.acceptor = true
		return &server, &client
	}
}

// sent returns what a layer puts on the wire for some writes.
func sent(tb testing.TB, l layer, writes ...string) []byte {
	var wire bytes.Buffer
	s := &stream{conn: &wire, layer: l, sendBytes: 1000}
	for _, w := range writes {
		if n, err := io.WriteString(s, w); n != len(w) || err != nil {
			tb.Fatalf("wrote %d of %d bytes: %v", n, len(w), err)
		}
	}
	return wire.Bytes()
}

func receiver(l layer, wire []byte) io.Reader {
	return &stream{conn: bytes.NewBuffer(wire), layer: l, receiveBytes: maxReplyBytes}
}

// Reads that span frames lose nothing.
func TestStream(t *testing.T) {
	var writes []string
	for _, n := range []int{1, 2, 3, 4, 5, 6, 7, 8, 16, 999, 1000, 1001, 5000} {
		writes = append(writes, strings.Repeat("0123456789abc", n)[:n])
	}
	for name, pair := range pairs {
		server, client := pair(t)
		if err := iotest.TestReader(receiver(client, sent(t, server, writes...)), []byte(strings.Join(writes, ""))); err != nil {
			t.Errorf("%s: %.200v", name, err)
		}
	}
}

// Changed, dropped, repeated and reflected frames end the stream (S2).
func TestTampering(t *testing.T) {
	for name, pair := range pairs {
		server, client := pair(t)
		a, b, c := sent(t, server, "first"), sent(t, server, "second"), sent(t, server, "third")
		wires := [][]byte{slices.Concat(a, c, b), slices.Concat(a, a, b), slices.Concat(a, b[:len(b)-1])}
		sent(t, client, "first")
		wires = append(wires, slices.Concat(a, sent(t, client, "second")))
		for i := range b {
			wire := slices.Concat(a, b, c)
			wire[len(a)+i] ^= 1
			wires = append(wires, wire)
		}
		for i, wire := range wires {
			_, client := pair(t)
			r := receiver(client, wire)
			got, err := io.ReadAll(r)
			if n, _ := r.Read(make([]byte, 1)); err == nil || string(got) != "first" || n != 0 {
				t.Errorf("%s, wire %d: got %q, %v, then %d bytes", name, i, got, err, n)
			}
		}
	}
}

func TestSignedTokenIsNoSubstituteForASealedOne(t *testing.T) {
	server, _ := pairs["gss integrity"](t)
	_, client := pairs["gss privacy"](t)
	if got, err := io.ReadAll(receiver(client, sent(t, server, "text"))); err == nil {
		t.Errorf("got %q", got)
	}
}

// S3.
func TestAnnouncedLength(t *testing.T) {
	if _, err := readFrame(strings.NewReader("\xff\xff\xff\xff"), nil, maxReplyBytes); !errors.Is(err, errMalformed) {
		t.Errorf("beyond the limit: %v", err)
	}
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := readFrame(strings.NewReader("\x07\xff\xff\xffshort"), nil, maxReplyBytes)
	runtime.ReadMemStats(&after)
	if allocated := after.TotalAlloc - before.TotalAlloc; err != io.ErrUnexpectedEOF || allocated > 1<<20 {
		t.Errorf("allocated %d bytes, %v", allocated, err)
	}
}

// No input yields content that the server did not send.
func FuzzStream(f *testing.F) {
	names := slices.Sorted(maps.Keys(pairs))
	for i, name := range names {
		server, _ := pairs[name](f)
		f.Add(uint8(i), sent(f, server, "first", "second"))
	}
	f.Fuzz(func(t *testing.T, kind uint8, wire []byte) {
		_, client := pairs[names[int(kind)%len(names)]](t)
		if got, _ := io.ReadAll(receiver(client, slices.Clone(wire))); !strings.HasPrefix("firstsecond", string(got)) {
			t.Errorf("got %q", got)
		}
	})
}
