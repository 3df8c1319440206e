package wire

import (
	"bytes"
	"errors"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv/rdsn"
)

func rdsnGet() rdsn.Frame {
	f := rdsn.Request(RPCGet, 0xfedcba9876543210, rdsn.Blob("\x00\x01hs"))
	f.Table, f.Partition, f.PartitionHash = 7, 3, 1<<63|3
	return f
}

// rdsnAnswer parses a request, and returns the response as the client reads it.
func rdsnAnswer(t *testing.T, request rdsn.Frame, code ErrorCode, result Message) (Request, rdsn.Frame) {
	t.Helper()
	var req Request
	frame := request.Bytes()
	if err := ParseRDSNRequest(frame, &req); err != nil {
		t.Fatal(err)
	}
	w := NewWriter([]byte("earlier"))
	AppendRDSNResponse(&w, &req, code, result)
	out := bytes.NewReader(bytes.TrimPrefix(w.Bytes(), []byte("earlier")))
	response, err := rdsn.Read(out)
	if err != nil || out.Len() > 0 || !bytes.Equal(frame, request.Bytes()) {
		t.Fatalf("%v, %d bytes after the response; the request is now %x", err, out.Len(), frame)
	}
	return req, response
}

func TestRDSNRequest(t *testing.T) {
	backup := rdsnGet()
	backup.Flags |= 1 << 11
	for _, request := range []rdsn.Frame{rdsnGet(), rdsnGet().Checksummed(), backup} {
		req, _ := rdsnAnswer(t, request, ErrOK, nil)
		var key KeyRequest
		if err := DecodeArgs(req.Body, &key); err != nil || string(key.Key) != "\x00\x01hs" {
			t.Errorf("key %q, %v", key.Key, err)
		}
		if !req.RDSN() || req.Name != RPCGet || req.AppID != 7 || req.PartitionIndex != 3 || req.PartitionHash != 1<<63|3 ||
			req.TimeoutMS != 5000 || req.Backup != (request.Flags == 0xc41) || req.FrameBytes != 192+12 {
			t.Errorf("flags %#x: %+v", request.Flags, req)
		}
	}
}

func TestRDSNResponse(t *testing.T) {
	for name, c := range map[string]struct {
		code, sent ErrorCode
		result     Message
		body       string
	}{
		"result":             {ErrOK, ErrOK, &DropAppResponse{Err: ErrOK}, "\x0c\x00\x00\x0c\x00\x01\x00\x00\x00\x06ERR_OK\x00\x00"},
		"refusal":            {ErrACLDeny, ErrACLDeny, nil, ""},
		"redirect":           {ErrForwardToOthers, ErrForwardToOthers, &Forward{0x0a000001_8729_0001}, "\x0c\x00\x00\x0a\x00\x00\x01\x87\x29\x00\x01\x00"},
		"redirect, no place": {ErrForwardToOthers, ErrServiceNotActive, nil, ""},
		"redirect in routes": {ErrOK, ErrServiceNotActive, &QueryCfgResponse{Err: ErrForwardToOthers}, ""},
		"redirect in a drop": {ErrOK, ErrServiceNotActive, &DropAppResponse{Err: ErrForwardToOthers}, ""},
	} {
		request := rdsnGet().Checksummed()
		_, response := rdsnAnswer(t, request, c.code, c.result)
		if err := response.Answers(request); err != nil || response.Error.String() != string(c.sent) || string(response.Body) != c.body {
			t.Errorf("%s: %s with the body %q: %v", name, response.Error, response.Body, err)
		}
	}
}

func TestRDSNRefusals(t *testing.T) {
	for want, damage := range map[string]func(*rdsn.Frame){
		"not one RDSN frame":    func(f *rdsn.Frame) { f.BodyBytes++ },
		"header does not match": func(f *rdsn.Frame) { *f = f.Checksummed(); f.Table++ },
		"body does not match":   func(f *rdsn.Frame) { *f = f.Checksummed(); f.Body[8]++ },
		"no terminating zero":   func(f *rdsn.Frame) { f.Name = rdsn.NameOf(strings.Repeat("N", 48)) },
		"is a response":         func(f *rdsn.Frame) { f.Flags = 0x440 },
		"body format 3":         func(f *rdsn.Frame) { f.Flags = 0x4c1 },
	} {
		f := rdsnGet()
		damage(&f)
		if err := ParseRDSNRequest(f.Bytes(), new(Request)); !errors.Is(err, ErrMalformed) || !strings.Contains(err.Error(), want) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
	if err := ParseRDSNRequest(nil, new(Request)); !errors.Is(err, ErrMalformed) {
		t.Errorf("an empty frame: %v", err)
	}
}

// FuzzRDSNRequest compares the parser with the independent decoder, and answers what it accepts (W1).
func FuzzRDSNRequest(f *testing.F) {
	f.Add(rdsnGet().Bytes())
	f.Add(rdsnGet().Checksummed().Bytes())
	f.Add(rdsn.Request(strings.Repeat("N", 46), 1, nil).Bytes())
	f.Add(rdsn.Request(RPCQueryCfg, 1, rdsn.Struct(rdsn.Text(1, "users"))).Bytes())
	f.Fuzz(func(t *testing.T, b []byte) {
		n, err := RDSNRequestBytes(b, 1<<20)
		checkPrefixes(t, b, n, err, RDSNRequestBytes)
		if err == nil && n > 0 && n <= len(b) {
			b = b[:n]
		}
		if err := ParseRDSNRequest(b, new(Request)); err != nil {
			if !errors.Is(err, ErrMalformed) {
				t.Fatalf("error %v does not wrap ErrMalformed", err)
			}
			return
		}
		request, err := rdsn.Read(bytes.NewReader(b))
		if err != nil {
			t.Fatal(err)
		}
		req, response := rdsnAnswer(t, request, ErrBusy, &ReadResponse{Value: b})
		name, _, _ := strings.Cut(request.Name.String(), "\x00")
		if req.Name != name || req.AppID != request.Table || req.PartitionIndex != request.Partition ||
			req.PartitionHash != request.PartitionHash || req.TimeoutMS != request.TimeoutMS || !bytes.Equal(req.Body, request.Body) {
			t.Fatalf("parsed %+v from %+v", req, request)
		}
		request.Name = rdsn.NameOf(name)
		if err := response.Answers(request); err != nil || response.Error.String() != string(ErrBusy) {
			t.Fatalf("%s: %v", response.Error, err)
		}
	})
}
