package rest

import (
	"bytes"
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func TestEarlierCursorsGiveTheirPages(t *testing.T) {
	f := start(t)
	for i := range 40 {
		f.want(fmt.Sprint("PUT row?hash_key=", i), "v", 204, "")
	}
	var requests, answers []string
	for request := `{"limit":3}`; ; {
		answer, _ := f.want("POST scan", request, 200, "")
		requests, answers = append(requests, request), append(answers, answer)
		var p page
		testenv.Must(t, json.Unmarshal([]byte(answer), &p))
		if p.Next == nil {
			break
		}
		request = fmt.Sprintf(`{"limit":3,"after":%q}`, p.Next)
	}
	for _, disturb := range []func(string){func(string) {}, f.ForgetScans, f.Split} {
		disturb("t")
		for i, request := range slices.Backward(requests[1:]) {
			f.want("POST scan", request, 200, answers[i+1])
		}
	}
	f.want("POST scan", `{"after":"4503599627370497"}`, 400, "0.4.0")
	f.want("POST scan", `{"after":""}`, 400, "first page")
}

func TestStreamedAnswersEqualOthers(t *testing.T) {
	var rows []row
	var values []blob
	for shift := range 4 { // so that pieces end within each byte of a character
		for _, unit := range []string{"\x00", "😀", "<\u2028\"", "\xff"} {
			value := blob(strings.Repeat("a", shift) + strings.Repeat(unit, 2*pieceBytes))
			rows = append(rows, row{SortKey: blob{}, Value: value}, row{HashKey: blob{}, SortKey: value, Value: blob{}, Expires: 1})
			values = append(values, value, nil, blob{})
		}
	}
	for i, answer := range []streamed{page{Rows: []row{}}, page{Rows: rows, Next: blob{}}, page{Rows: rows, Next: blob("\xff")}, batch{values}} {
		var got bytes.Buffer
		testenv.Must(t, send(&got, answer))
		if want, err := json.Marshal(answer); err != nil || got.String() != string(want)+"\n" {
			t.Errorf("answer %d has %d bytes, want %d: %v", i, got.Len(), len(want)+1, err)
		}
	}
}

// stalledReader takes no bytes until released is closed.
type stalledReader struct {
	*httptest.ResponseRecorder
	stalled  func()
	released chan struct{}
	largest  int
}

func (s *stalledReader) Write(b []byte) (int, error) {
	s.largest = max(s.largest, len(b))
	s.stalled()
	<-s.released
	return 0, http.ErrAbortHandler
}

func TestStalledReadersStayWithinTheLimit(t *testing.T) {
	f := start(t)
	const valueBytes = 1000 << 10
	for i := range 10 {
		f.want(fmt.Sprint("PUT row?hash_key=h&sort_key=", i), string(make([]byte, valueBytes)), 204, "")
	}
	released := make(chan struct{})
	var readers sync.WaitGroup
	defer readers.Wait()
	defer close(released)
	stall := func(path, body string) *stalledReader {
		stalled := make(chan struct{})
		w := &stalledReader{ResponseRecorder: httptest.NewRecorder(), released: released}
		w.stalled = sync.OnceFunc(func() { close(stalled) })
		r := httptest.NewRequest("POST", "/v1/"+path, strings.NewReader(body))
		r.Header.Set("Content-Type", "application/json")
		readers.Go(func() { f.handler.ServeHTTP(w, r) })
		<-stalled
		return w
	}
	for _, c := range []struct {
		path, body string
		rows       int64
	}{
		{"range", `{"hash_key":"h"}`, 9},
		{"rows/get", `{"hash_key":"h","sort_keys":["1"]}`, 1},
		{"rows/get", `{"hash_key":"h","sort_keys":["1","2","3"]}`, 3},
		{"batch-get", `{"keys":[{"hash_key":"h","sort_key":"1"},{"hash_key":"h","sort_key":"2"}]}`, 2},
	} {
		before := f.handler.buffered.Load()
		w := stall(c.path, c.body)
		if held := f.handler.buffered.Load() - before; w.Code != 200 || w.largest > 64<<10 || held < c.rows*valueBytes || held > 10<<20 {
			t.Errorf("H5: %s %s: status %d, a write of %d bytes, and %d held", c.path, c.body, w.Code, w.largest, held)
		}
	}
	served := 0
	for served < 40 && stall("range", `{"hash_key":"h"}`).Code == 200 {
		served++
	}
	if held := f.handler.buffered.Load(); served < 20 || held > bufferBytes-reservedBytes {
		t.Errorf("H5: %d stalled readers hold %d bytes", served, held)
	}
	f.want("PUT row?hash_key=small", "v", 204, "")
	f.want("GET row?hash_key=small", "", 200, "v")
}
