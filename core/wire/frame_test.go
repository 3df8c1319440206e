package wire

import (
	"bytes"
	"encoding/binary"
	"encoding/hex"
	"errors"
	"reflect"
	"slices"
	"strings"
	"testing"

	"github.com/apache/thrift/lib/go/thrift"
)

// arguments is an empty argument of every RPC that has a frame in the tests below.
var arguments = map[string]Message{
	RPCPut: new(UpdateRequest), RPCGet: new(KeyRequest), RPCMultiPut: new(MultiPutRequest), RPCMultiGet: new(MultiGetRequest),
	RPCClearScanner: new(ClearScannerRequest), RPCScan: new(ScanRequest), RPCQueryCfg: new(QueryCfgRequest),
	RPCCommand: new(CommandRequest), RPCUpdateAppEnv: new(UpdateAppEnvRequest), RPCProposeBalancer: new(ProposeBalancerRequest),
}

func appendRequest(req Request, args Message) []byte {
	w := NewWriter(nil)
	AppendRequest(&w, &req, args)
	return w.Bytes()
}

func appendResponse(name string, seq int32, err ErrorCode, result Message) []byte {
	w := NewWriter(nil)
	AppendResponse(&w, name, seq, err, result)
	return w.Bytes()
}

// FuzzRequest takes anything apart as a request frame, compares the thrift header with the oracle's reading, and puts the frame together
// again.
func FuzzRequest(f *testing.F) {
	for _, g := range goldenRequests {
		f.Add(unhex(f, g.hex))
	}
	for name, args := range arguments {
		f.Add(appendRequest(Request{Version: 1, Name: name, Seq: 3, Backup: true}, args))
		f.Add(oldForm(appendRequest(Request{Name: name, Seq: 3}, args)))
	}
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := RequestBytes(b, 1<<20)
		checkPrefixes(t, b, n, err, RequestBytes)
		if err != nil || n == 0 || n > len(b) {
			return
		}
		var req Request
		if err := ParseRequest(b[:n], &req); err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v does not wrap ErrMalformed", err)
			}
			return
		}
		checkHeader(t, b[:n], req)
		checkRequestAgain(t, req)
	})
}

// oldForm turns the thrift header of a version 0 frame into the form of before thrift had versions.
func oldForm(frame []byte) []byte {
	body := frame[headerBytesV0:]
	nameEnd := 8 + int(binary.BigEndian.Uint32(body[4:]))
	old := slices.Concat(body[4:nameEnd], body[3:4], body[nameEnd:])
	out := slices.Concat(frame[:headerBytesV0], old)
	binary.BigEndian.PutUint32(out[16:], uint32(len(old)))
	return out
}

// checkPrefixes holds that the length of a frame does not depend on how much of it has arrived.
func checkPrefixes(t *testing.T, b []byte, n int, err error, size func([]byte, int) (int, error)) {
	for i := range min(len(b), 24) {
		got, gotErr := size(b[:i], 1<<20)
		if gotErr != nil && err == nil || got != 0 && got != n {
			t.Fatalf("length %d, %v with %d bytes there; %d, %v with all", got, gotErr, i, n, err)
		}
	}
}

// checkHeader compares with what the oracle reads at the same place.
func checkHeader(t *testing.T, frame []byte, req Request) {
	body := frame[headerBytesV0:]
	if req.Version == 1 {
		body = frame[headerBytesV1+binary.BigEndian.Uint32(frame[8:]):]
	}
	o := newOracle(body)
	name, typ, seq, err := o.p.ReadMessageBegin(background)
	if err != nil || name != req.Name || seq != req.Seq || typ != thrift.CALL && typ != thrift.ONEWAY {
		t.Fatalf("oracle read name %q, type %d, seq %d, %v; want %q, %d", name, typ, seq, err, req.Name, req.Seq)
	}
	if rest := o.buf.Bytes(); !bytes.Equal(rest, req.Body) {
		t.Fatalf("oracle left %x, want %x", rest, req.Body)
	}
}

func checkRequestAgain(t *testing.T, req Request) {
	args := arguments[req.Name]
	if args == nil || DecodeArgs(req.Body, args) != nil {
		return
	}
	var again Request
	if err := ParseRequest(appendRequest(req, args), &again); err != nil {
		t.Fatalf("%+v with %+v does not survive: %v", req, args, err)
	}
	req.Body, again.Body = nil, nil
	req.FrameBytes, again.FrameBytes = 0, 0
	if !reflect.DeepEqual(req, again) {
		t.Fatalf("%+v came back as %+v", req, again)
	}
}

// FuzzResponse takes anything apart as a response frame and compares with the oracle's reading.
func FuzzResponse(f *testing.F) {
	for _, g := range goldenResponses {
		f.Add(unhex(f, g.hex))
	}
	f.Add(appendResponse(RPCCommand, 7, ErrOK, &CommandResponse{Text: "ok"}))
	f.Add(appendResponse("", 0, "", nil))
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := ResponseBytes(b, 1<<20)
		checkPrefixes(t, b, n, err, ResponseBytes)
		if err != nil || n == 0 || n > len(b) {
			return
		}
		var resp Response
		if err := ParseResponse(b[:n], &resp); err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v does not wrap ErrMalformed", err)
			}
			return
		}
		o := newOracle(b[4:n])
		code := must1(o.p.ReadString(background))
		name, typ, seq, err := o.p.ReadMessageBegin(background)
		if err != nil || code != string(resp.Err) || name != resp.Name || seq != resp.Seq || typ != thrift.REPLY {
			t.Fatalf("oracle read %q, %q, type %d, seq %d, %v; want %+v", code, name, typ, seq, err, resp)
		}
		if rest := o.buf.Bytes(); !bytes.Equal(rest, resp.Body) {
			t.Fatalf("oracle left %x, want %x", rest, resp.Body)
		}
	})
}

func TestRequestBytesRefuses(t *testing.T) {
	for name, b := range map[string]string{
		"other magic":           "RDSN0000",
		"other magic, cut off":  "TH!",
		"other version":         "THFT\x00\x00\x00\x02\x00\x00\x00\x30",
		"v0, other header":      "THFT\x00\x00\x00\x00\x00\x00\x00\x31",
		"v0, too long":          "THFT\x00\x00\x00\x00\x00\x00\x00\x30\x00\x00\x00\x00\xff\xff\xff\xff",
		"v1, meta too long":     "THFT\x00\x00\x00\x01\x00\x00\x10\x01",
		"v1, too long":          "THFT\x00\x00\x00\x01\x00\x00\x00\x25\x7f\xff\xff\xff",
		"v1, both at their end": "THFT\x00\x00\x00\x01\xff\xff\xff\xff\xff\xff\xff\xff",
	} {
		if n, err := RequestBytes([]byte(b), 1<<20); n != 0 || err == nil {
			t.Errorf("%s: got %d, %v", name, n, err)
		}
	}
}

func TestFrameTooLarge(t *testing.T) {
	frame := appendRequest(Request{Name: RPCPut}, &UpdateRequest{Value: make([]byte, 1000)})
	var tooLarge *FrameTooLargeError
	if _, err := RequestBytes(frame, 1000); !errors.As(err, &tooLarge) || tooLarge.Bytes != int64(len(frame)) {
		t.Errorf("got %v, want a FrameTooLargeError of %d bytes", err, len(frame))
	}
	if n, err := RequestBytes(frame, len(frame)); n != len(frame) || err != nil {
		t.Errorf("got %d, %v at exactly the bound", n, err)
	}
}

// TestUnknownFieldsAreSkipped puts fields of every plain type in front of the known ones (W3).
func TestUnknownFieldsAreSkipped(t *testing.T) {
	w := NewWriter(nil)
	w.bool(100, true)
	w.field(101, typeI8)
	w.b = append(w.b, 1)
	w.field(102, typeI16)
	w.b = append(w.b, 1, 2)
	w.i32(103, 1)
	w.i64(104, 1)
	w.string(105, "x")
	w.field(106, typeStruct)
	(&ScanRequest{ContextID: 3}).Encode(&w)
	w.list(107, typeString, 2)
	for _, s := range []string{"a", "b"} {
		w.rawString(s)
	}
	w.field(108, typeSet)
	w.rawList(typeI32, 1)
	w.rawI32(1)
	w.field(109, typeMap)
	w.rawMapping(typeString, typeI64, 1)
	w.rawString("k")
	w.rawI64(1)
	(&ScanRequest{ContextID: 77}).Encode(&w)

	var m ScanRequest
	r := NewReader(w.Bytes())
	m.Decode(&r)
	if r.Err() != nil || m.ContextID != 77 {
		t.Errorf("got %+v, %v", m, r.Err())
	}
}

func TestDecodeRefuses(t *testing.T) {
	deep := strings.Repeat("\x0c\x00\x09", maxSkipDepth+1) + strings.Repeat("\x00", maxSkipDepth+2)
	for name, b := range map[string]string{
		"empty":                     "",
		"only a stop":               "\x00",
		"blob longer than the rest": "\x0c\x00\x01\x7f\xff\xff\xff",
		"negative blob":             "\x0c\x00\x01\xff\xff\xff\xff",
		"list longer than the rest": "\x0c\x00\x01\x0f\x00\x02\x0c\x7f\xff\xff\xff\x00\x00",
		"negative list":             "\x0c\x00\x01\x0f\x00\x02\x0c\xff\xff\xff\xff\x00\x00",
		"unknown type":              "\x0c\x00\x01\x01\x00\x09\x00\x00",
		"no stop behind the struct": "\x0c\x00\x01\x00",
		"second field":              "\x0c\x00\x01\x00\x08\x00\x02\x00\x00\x00\x00\x00",
		"too deep":                  "\x0c\x00\x01" + deep + "\x00",
	} {
		if err := DecodeArgs([]byte(b), new(MultiPutRequest)); !errors.Is(err, ErrMalformed) {
			t.Errorf("%s: got %v", name, err)
		}
	}
}

// TestElementsAreBounded sends a list whose elements are one byte each: what it costs in memory is bounded all the same (W1).
func TestElementsAreBounded(t *testing.T) {
	for n, want := range map[int]bool{maxElements: true, maxElements + 1: false} {
		w := NewWriter(nil)
		w.list(2, typeStruct, n)
		w.b = append(w.b, make([]byte, n+1)...)
		var m MultiPutRequest
		r := NewReader(w.Bytes())
		m.Decode(&r)
		if got := r.Err() == nil; got != want {
			t.Errorf("%d elements: %v", n, r.Err())
		}
	}
}

// TestArgsFollowTheOriginalServer: the id and the type of the one field of the arguments are not looked at.
func TestArgsFollowTheOriginalServer(t *testing.T) {
	var key KeyRequest
	if err := DecodeArgs([]byte("\x0b\x00\x07\x00\x00\x00\x01k\x00"), &key); err != nil || string(key.Key) != "k" {
		t.Errorf("got %q, %v", key.Key, err)
	}
}

// TestHostPorts: the hp_* fields are there on demand only, and repeat the addresses where nothing else is said (W5).
func TestHostPorts(t *testing.T) {
	m := twoPartitions()
	if plain := hex.EncodeToString(encode(m, false)); strings.Contains(plain, hex.EncodeToString([]byte("127.0.0.1"))) {
		t.Error("hp_* fields written without being asked for")
	}
	var got QueryCfgResponse
	r := NewReader(encode(m, true))
	got.Decode(&r)
	if r.Err() != nil {
		t.Fatal(r.Err())
	}
	p := got.Partitions[1]
	if p.HPPrimary.String() != "127.0.0.1:34801" || len(p.HPSecondaries) != 1 || p.HPSecondaries[0].String() != "127.0.0.1:34802" {
		t.Errorf("got %v and %v", p.HPPrimary, p.HPSecondaries)
	}
}

func TestAddress(t *testing.T) {
	a, err := ParseAddress("127.0.0.1:34801")
	if a != 0x7f00000187f10001 || err != nil || a.String() != "127.0.0.1:34801" {
		t.Errorf("got %#x, %v, %s", a, err, a)
	}
	for _, s := range []string{"", "localhost:1", "[::1]:34801", "127.0.0.1", "127.0.0.1:70000"} {
		if a, err := ParseAddress(s); err == nil {
			t.Errorf("%q parsed to %#x", s, a)
		}
	}
	if a, err := ParseAddress("[::ffff:10.0.0.1]:1"); err != nil || a.String() != "10.0.0.1:1" {
		t.Errorf("mapped address parsed to %s, %v", a, err)
	}
	none := HostPort{}
	if s := Address(0).String() + none.String(); s != "" {
		t.Errorf("no address prints as %q", s)
	}
}

func TestErrorCodes(t *testing.T) {
	if n := len(classes); n != 88 {
		t.Errorf("%d error names, the protocol has 88", n)
	}
	for c, want := range map[ErrorCode][2]bool{
		ErrOK:              {true, true},
		ErrObjectNotFound:  {true, true},
		ErrLearnerNotFound: {false, true},
		ErrDirNotEmpty:     {false, true},
		ErrDupExist:        {false, false},
		ErrDiskIOError:     {false, false},
		"ERR_NOBODY_KNOWS": {false, false},
	} {
		if got := [2]bool{c.InFrames(), c.InBodies()}; got != want {
			t.Errorf("%s: in frames, in bodies = %v, want %v", c, got, want)
		}
	}
}

func BenchmarkDecodePut(b *testing.B) {
	frame := appendRequest(Request{Name: RPCPut}, &UpdateRequest{Key: make([]byte, 24), Value: make([]byte, 100)})
	b.ReportAllocs()
	var put UpdateRequest
	for b.Loop() {
		var req Request
		if ParseRequest(frame, &req) != nil || DecodeArgs(req.Body, &put) != nil {
			b.Fatal("not decoded")
		}
	}
}

func BenchmarkEncodeGetReply(b *testing.B) {
	w := NewWriter(make([]byte, 0, 4096))
	reply := &ReadResponse{Value: make([]byte, 100), Server: "127.0.0.1:34801"}
	b.ReportAllocs()
	for b.Loop() {
		w.Reset(w.Bytes()[:0])
		AppendResponse(&w, RPCGet, 7, ErrOK, reply)
	}
}
