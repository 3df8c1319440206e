package export

import (
	"bytes"
	"context"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/engine/digest"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/core/stream"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var must = testenv.Must

var testHeader = Header{
	Version: 1, Cluster: 1, ClusterName: "paris", Table: 7, TableName: "users", Partition: 2, Partitions: 8, Linked: true, Applied: 300,
	HLC: 1700000000000000, Closed: 1699999999999999,
	Streams: []StreamAt{{Name: "kafka/main/users", Position: stream.Position{Generation: 1, Epoch: 2, Index: 300}}},
	SweptTo: 5, Now: 248395600,
}

func row(hashKey, sortKey, data string, tag hlc.Timetag) Row {
	return Row{Key: keys.Encode([]byte(hashKey), []byte(sortKey)), Value: mutation.Value{Timetag: tag, Data: []byte(data)}}
}

var testRows = []Row{
	row("user1", "s", "Ada", hlc.NewTimetag(1700000000000000, 1, false)),
	row("user2", "", "", hlc.NewTimetag(1700000000000001, 2, true)),
}

// write is an export of rows, a frame for each, that ends at next.
func write(t *testing.T, h *Header, rows []Row, next []byte) []byte {
	t.Helper()
	var out bytes.Buffer
	w, err := NewWriter(&out, h)
	must(t, err)
	for _, r := range rows {
		if w.Buffered() > 0 {
			_, err := w.Flush(r.Key)
			must(t, err)
		}
		must(t, w.Add(r.Key, r.Value, false))
	}
	must(t, w.Close(next))
	return out.Bytes()
}

func readAll(data []byte) (rows []Row, covered [][]byte, err error) {
	r, err := NewReader(bytes.NewReader(data), false)
	if err != nil {
		return nil, nil, err
	}
	for {
		f, err := r.Next()
		if errors.Is(err, io.EOF) {
			return rows, covered, nil
		}
		if err != nil {
			return rows, covered, err
		}
		rows, covered = append(rows, f.Rows...), append(covered, f.Covered)
	}
}

func TestRoundTrip(t *testing.T) {
	rows, covered, err := readAll(write(t, &testHeader, testRows, nil))
	must(t, err)
	if fmt.Sprint(rows) != fmt.Sprint(testRows) {
		t.Errorf("%v, want %v", rows, testRows)
	}
	if len(covered) != 2 || !bytes.Equal(covered[0], testRows[1].Key) || covered[1] != nil {
		t.Errorf("covered %q", covered)
	}
}

// The page shows the bytes of this export.
func TestGoldenBytes(t *testing.T) {
	page := testenv.ReadFile(t, filepath.Join("..", "..", "docs", "formats", "export.md"))
	text := hex.EncodeToString(write(t, &Header{Version: 1, Cluster: 1, Table: 7, Partition: 2, Partitions: 8}, testRows[:1], nil))
	if joined := strings.Join(strings.Fields(page), ""); !strings.Contains(joined, text) {
		t.Errorf("docs/formats/export.md lacks %s", text)
	}
}

// Whatever byte is damaged, and wherever it ends: an error, and never other rows.
func TestDamage(t *testing.T) {
	whole := write(t, &testHeader, testRows, nil)
	for i := range whole {
		bad := bytes.Clone(whole)
		bad[i] ^= 0x40
		if _, _, err := readAll(bad); err == nil {
			t.Fatalf("byte %d of %d flipped, and nobody noticed", i, len(whole))
		}
		if _, _, err := readAll(whole[:i]); err == nil {
			t.Fatalf("cut off at byte %d of %d, and nobody noticed", i, len(whole))
		}
	}
}

// What the writer says at the end must agree with what arrived, also where every frame is whole.
func TestTrailerIsCompared(t *testing.T) {
	one := write(t, &testHeader, testRows[:1], nil)
	other := write(t, &testHeader, []Row{row("user1", "s", "Bob", testRows[0].Timetag)}, nil)
	n := bytes.LastIndex(one, []byte(`{"rows"`)) - headBytes
	m := bytes.LastIndex(other, []byte(`{"rows"`)) - headBytes
	if _, _, err := readAll(append(bytes.Clone(one[:n]), other[m:]...)); !errors.Is(err, ErrCorrupt) || !strings.Contains(err.Error(), "digest") {
		t.Error(err)
	}
}

func TestFailureIsTold(t *testing.T) {
	var out bytes.Buffer
	w, err := NewWriter(&out, &testHeader)
	must(t, err)
	must(t, w.Fail(errors.New("disk is gone")))
	if _, _, err := readAll(out.Bytes()); err == nil || !strings.Contains(err.Error(), "disk is gone") {
		t.Error(err)
	}
}

func TestNewerVersionIsRefused(t *testing.T) {
	h := testHeader
	h.Version = 2
	if _, _, err := readAll(write(t, &h, nil, nil)); err == nil || !strings.Contains(err.Error(), "upgrade this cluster") {
		t.Error(err)
	}
}

// A vector holds a cluster only when every partition that rows can come from is known (X3).
func TestVector(t *testing.T) {
	in := func(cluster uint8, partition, partitions int32, closed hlc.Timestamp) Inbound {
		return Inbound{Source: stream.PartitionOf{Cluster: cluster, Table: 3, Partition: partition}, Partitions: partitions, Closed: closed}
	}
	h := testHeader // partition 2 of 8
	h.Inbound = []Inbound{
		in(2, 2, 4, 100),                    // 4 divides 8: rows of partition 2 come from their partition 2 alone
		in(3, 2, 16, 90), in(3, 10, 16, 80), // and from two of 16
		in(4, 2, 16, 90),                   // one of the two is missing
		in(5, 2, 0, 50),                    // their number is not known
		in(6, 2, 16, 90), in(6, 10, 16, 0), // nothing was closed yet
	}
	if got, want := fmt.Sprint(h.Vector()), fmt.Sprint(map[uint8]hlc.Timestamp{1: h.Closed, 2: 100, 3: 80}); got != want {
		t.Errorf("%s, want %s", got, want)
	}
	seeding := func(done bool, origins ...stream.Origin) stream.Seeding {
		return stream.Seeding{Source: stream.PartitionOf{Cluster: 4, Table: 3, Partition: 2}, Partitions: 8, Vector: origins, Done: done}
	}
	h.Seeds = []stream.Seeding{ // until the second has ended, rows of cluster 2 may be missing that were left to it
		seeding(true, stream.Origin{Cluster: 1, Closed: 5}, stream.Origin{Cluster: 3, Closed: 5}), seeding(false, stream.Origin{Cluster: 2, Closed: 5}),
	}
	if got, want := fmt.Sprint(h.Vector()), fmt.Sprint(map[uint8]hlc.Timestamp{1: h.Closed, 3: 80}); got != want {
		t.Errorf("%s while a seed is under way, want %s", got, want)
	}
	h.Seeds[1].Source.Table, h.Seeds[0].Begun = 2, 9 // cluster 4 has made its table anew since: that seed never ends
	if got, want := fmt.Sprint(h.Vector()), fmt.Sprint(map[uint8]hlc.Timestamp{1: h.Closed, 2: 100, 3: 80}); got != want {
		t.Errorf("%s after a seed was given up, want %s", got, want)
	}
}

// What a link with a filter has brought says nothing about other rows.
func TestVectorFor(t *testing.T) {
	h := testHeader // partition 2 of 8
	seeding := func(table int32, prefix string) stream.Seeding {
		return stream.Seeding{Source: stream.PartitionOf{Cluster: 2, Table: table, Partition: 2}, Partitions: 4, Prefixes: [][]byte{[]byte(prefix)}, Done: true}
	}
	h.Seeds = []stream.Seeding{seeding(2, "of the table before"), seeding(3, "eu-")}
	h.Inbound = []Inbound{{Source: h.Seeds[1].Source, Partitions: 4, Closed: 100}}
	for asked, known := range map[string]bool{"": false, "e": false, "eu-": true, "eu-1 eu-2": true, "eu- us-": false} {
		if _, got := h.VectorFor(bytes.Fields([]byte(asked)))[2]; got != known {
			t.Errorf("rows %q: cluster 2 is known: %t", asked, got)
		}
	}
}

// Of several tables of a cluster the one that was seeded last counts, also if it is older: it was recalled.
func TestReceives(t *testing.T) {
	of := func(table int32) stream.PartitionOf {
		return stream.PartitionOf{Cluster: 2, Table: table, Partition: 2}
	}
	h := testHeader
	h.Inbound = []Inbound{{Source: of(5), Partitions: 8, Closed: 50}, {Source: of(6), Partitions: 8, Closed: 60}}
	h.Seeds = []stream.Seeding{{Source: of(6), Begun: 10, Done: true}}
	if got := h.Receives(2); got != 6 || h.Receives(3) != 0 {
		t.Errorf("table %d", got)
	}
	h.Seeds = append(h.Seeds, stream.Seeding{Source: of(5), Begun: 11, Vector: []stream.Origin{{Cluster: 2, Closed: 9}}})
	if got, v := h.Receives(2), h.Vector(); got != 5 || v[2] != 0 {
		t.Errorf("table %d, up to %v, while the seed is under way", got, v)
	}
	h.Seeds[1].Done = true
	if v := h.Vector(); v[2] != 50 {
		t.Errorf("up to %v", v)
	}
}

// fakeNode serves rows with a break after each frame, from the first of addresses that leads.
type fakeNode struct {
	t      *testing.T
	rows   []Row
	header Header
	broken int // answers that break off after a frame
	asked  int
}

func (n *fakeNode) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	n.asked++
	if r.Header.Get("Authorization") != "Bearer secret" {
		w.WriteHeader(http.StatusUnauthorized)
		return
	}
	var q RowsQuery
	if err := json.NewDecoder(r.Body).Decode(&q); err != nil {
		n.t.Error(err)
	}
	h := n.header
	h.Applied += uint64(n.asked)
	x, err := NewWriter(w, &h)
	if err != nil {
		n.t.Error(err)
	}
	for i, row := range n.rows {
		if bytes.Compare(row.Key, q.From) < 0 {
			continue
		}
		if err := x.Add(row.Key, row.Value, q.Numbers); err != nil {
			n.t.Error(err)
		}
		switch {
		case i == len(n.rows)-1:
		case n.broken > 0:
			n.broken--
			x.Flush(n.rows[i+1].Key)
			w.(http.Flusher).Flush()
			panic(http.ErrAbortHandler)
		default:
			x.Close(n.rows[i+1].Key) // a snapshot for each row
			return
		}
	}
	x.Close(nil)
}

type leaders []string

func (l *leaders) Leader(context.Context, Partition, string) (string, error) {
	addr := (*l)[0]
	if len(*l) > 1 {
		*l = (*l)[1:]
	}
	return addr, nil
}

// An export goes on where it broke off, follows the leader, and keeps the header of the first snapshot.
func TestRowsGoOn(t *testing.T) {
	n := &fakeNode{t: t, header: testHeader, broken: 2}
	for i := range 6 {
		n.rows = append(n.rows, row(fmt.Sprintf("user%d", i), "", "x", testRows[0].Timetag))
	}
	right := httptest.NewServer(n)
	defer right.Close()
	addr := strings.TrimPrefix(right.URL, "http://")
	wrong := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		w.WriteHeader(http.StatusMisdirectedRequest)
		json.NewEncoder(w).Encode(Failure{Error: "not me", Leader: addr})
	}))
	defer wrong.Close()
	c := NewClient(Options{
		Leaders: &leaders{strings.TrimPrefix(wrong.URL, "http://"), addr}, Token: func() (string, error) { return "secret", nil },
		Patience: time.Minute, MaxPause: time.Millisecond,
	})
	defer c.Close()
	rows, err := c.Rows(t.Context(), RowsQuery{Partition: Partition{Table: 7, Partition: 2}})
	must(t, err)
	defer rows.Close()
	var got []Row
	for {
		f, err := rows.Next()
		if errors.Is(err, io.EOF) {
			break
		}
		must(t, err)
		got = append(got, f.Rows...)
	}
	if fmt.Sprint(got) != fmt.Sprint(n.rows) {
		t.Errorf("%v, want %v", got, n.rows)
	}
	if rows.Header().Applied != testHeader.Applied+1 {
		t.Errorf("header of snapshot %d, want the first", rows.Header().Applied)
	}
	if newest := rows.Newest().Applied; newest <= rows.Header().Applied {
		t.Errorf("the newest snapshot is %d", newest)
	}
	n.header.Streams = []StreamAt{{Name: "kafka/main/users", Position: stream.Position{Generation: 2, Epoch: 2, Index: 900}}}
	if err := rows.check(&n.header); err == nil || !strings.Contains(err.Error(), "recreated") {
		t.Error(err)
	}
}

func TestWrongToken(t *testing.T) {
	srv := httptest.NewServer(&fakeNode{t: t, header: testHeader})
	defer srv.Close()
	c := NewClient(Options{Leaders: &leaders{strings.TrimPrefix(srv.URL, "http://")}})
	defer c.Close()
	var refused *RefusedError
	if _, err := c.Rows(t.Context(), RowsQuery{Partition: Partition{Table: 7, Partition: 2}}); !errors.As(err, &refused) || refused.Status != http.StatusUnauthorized {
		t.Error(err)
	}
}

// Answers about bounds that break off in the middle of a range are put together.
func TestDigestsAreJoined(t *testing.T) {
	sum := func(n uint64) Sum {
		var s digest.Sum
		s[15] = byte(n)
		return Sum{Rows: n, Bytes: n, Sum: s.String()}
	}
	bounds := [][]byte{[]byte("b"), []byte("d")}
	all := &Digests{}
	for _, part := range []*Digests{
		{Ranges: []Range{{To: []byte("a"), Sums: []Sum{sum(1)}}}},                                                    // within the first
		{Ranges: []Range{{To: []byte("b"), Sums: []Sum{sum(2)}}, {To: []byte("c"), Sums: []Sum{sum(3)}}}},            // within the second
		{Ranges: []Range{{To: []byte("d"), Sums: []Sum{sum(4)}}}}, {Ranges: []Range{{To: nil, Sums: []Sum{sum(5)}}}}, // at its end
	} {
		must(t, all.join(part, bounds))
	}
	if len(all.Ranges) != 3 {
		t.Fatal(all.Ranges)
	}
	for i, want := range []Sum{sum(3), sum(7), sum(5)} {
		if got := all.Ranges[i].Of(0); got != want {
			t.Errorf("range %d: %v, want %v", i, got, want)
		}
	}
}

func FuzzReader(f *testing.F) {
	f.Add([]byte(magic))
	f.Fuzz(func(t *testing.T, data []byte) {
		rows, _, err := readAll(data)
		if err == nil {
			for _, r := range rows {
				if _, _, err := keys.Split(r.Key); err != nil {
					t.Error(err)
				}
			}
		}
	})
}
