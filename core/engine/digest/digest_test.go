package digest

import (
	"errors"
	"math/rand/v2"
	"path/filepath"
	"strings"
	"testing"
	"testing/quick"

	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/core/mutation"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func bytes256() []byte {
	b := make([]byte, 256)
	for i := range b {
		b[i] = byte(i)
	}
	return b
}

// vectors are those of docs/formats/digest.md. They were computed by another program.
var vectors = []struct {
	name, hashKey, sortKey string
	value                  mutation.Value
	full, content          string
}{
	{"plain", "user1", "name", mutation.Value{Timetag: hlc.NewTimetag(1700000000000000, 1, false), Data: []byte("Ada")},
		"080cb874437cf27e12e8af7d3031ecc8", "080cb874437cf27d55d9c423aef9eb2e"},
	{"empty sort key and value", "user1", "", mutation.Value{Timetag: hlc.NewTimetag(1700000000000001, 1, false)},
		"925d0e8829ea0afd4e7535b61ec39810", "925d0e8829ea0afd2c0bad9b8fd90ef6"},
	{"empty hash key", "", "only-sort", mutation.Value{Timetag: hlc.NewTimetag(1, 2, false), Data: []byte("x")},
		"36ba95e71fb62d228cf0f86132ff69d6", "36ba95e71fb62d22410272703b240568"},
	{"expires later", "user2", "session", mutation.Value{ExpireTS: 500000000, Timetag: hlc.NewTimetag(1700000000000002, 3, false), Data: bytes256()},
		"33b14ed78d3c324314143153d6756191", "33b14ed78d3c3242325e5c6db6bc4b94"},
	{"timetag 0", "\xff\xfe", "\x00", mutation.Value{Data: []byte("bulk")},
		"e864a2c097febd496669574ecd784cc3", "e864a2c097febd4883f26442b9d0f0b4"},
}

// sums are of all vectors, at two times.
var sums = []struct {
	atSeconds     uint32
	full, content string
}{
	{1, "ed3a4e7bb2581a2a68cc663725e29d02 rows=5 bytes=302", "ed3a4e7bb2581a277938a4dfea843bd4 rows=5 bytes=302"},
	{500000000, "b988ffa4251be7e754b834e34f6d3b71 rows=4 bytes=34", "b988ffa4251be7e546da487233c7f040 rows=4 bytes=34"},
}

func TestVectors(t *testing.T) {
	page := formatPage(t)
	for i, v := range vectors {
		for content, want := range map[bool]string{false: v.full, true: v.content} {
			got := digestOf(t, Options{AtSeconds: 1, Content: content}, i, i+1)
			check(t, page, v.name, got.Digest().Sum.String(), want)
		}
	}
	for _, s := range sums {
		for content, want := range map[bool]string{false: s.full, true: s.content} {
			got := digestOf(t, Options{AtSeconds: s.atSeconds, Content: content}, 0, len(vectors))
			check(t, page, "all", got.Digest().String(), want)
			check(t, page, "all, beside the other one", got.Content().String(), s.content)
		}
	}
}

func formatPage(t *testing.T) string {
	t.Helper()
	return testenv.ReadFile(t, filepath.Join("..", "..", "..", "docs", "formats", "digest.md"))
}

// digestOf is of vectors[from:to].
func digestOf(t *testing.T, opts Options, from, to int) *Hasher {
	t.Helper()
	h := NewHasher(opts)
	for _, v := range vectors[from:to] {
		if err := h.Add(keys.Encode([]byte(v.hashKey), []byte(v.sortKey)), v.value); err != nil {
			t.Fatal(err)
		}
	}
	return h
}

// check compares with the vector, and the vector with what readers are told.
func check(t *testing.T, page, name, got, want string) {
	t.Helper()
	if got != want {
		t.Errorf("%s: %s, want %s", name, got, want)
	}
	if sum, _, _ := strings.Cut(want, " "); !strings.Contains(page, sum) {
		t.Errorf("docs/formats/digest.md lacks %s of %s", sum, name)
	}
}

func TestOnlyLiveRowsCount(t *testing.T) {
	key := keys.Encode([]byte("h"), []byte("s"))
	for name, c := range map[string]struct {
		value mutation.Value
		rows  uint64
	}{
		"never expires":   {mutation.Value{}, 1},
		"expires later":   {mutation.Value{ExpireTS: 101}, 1},
		"expires now":     {mutation.Value{ExpireTS: 100}, 0},
		"expired":         {mutation.Value{ExpireTS: 99}, 0},
		"tombstone":       {mutation.Value{Timetag: hlc.NewTimetag(5, 1, true)}, 0},
		"tombstone later": {mutation.Value{ExpireTS: 101, Timetag: hlc.NewTimetag(5, 1, true)}, 0},
	} {
		h := NewHasher(Options{AtSeconds: 100})
		if err := h.Add(key, c.value); err != nil || h.Digest().Rows != c.rows || (c.rows == 0) != (h.Digest() == Digest{}) {
			t.Errorf("%s: %v %v, want %d rows", name, h.Digest(), err, c.rows)
		}
	}
	if err := NewHasher(Options{}).Add([]byte{0}, mutation.Value{}); !errors.Is(err, keys.ErrMalformed) {
		t.Errorf("malformed key: %v", err)
	}
}

// TestNeitherOrderNorPartitionsMatter spreads rows over partitions at random and adds the parts up.
func TestNeitherOrderNorPartitionsMatter(t *testing.T) {
	rnd := rand.New(rand.NewPCG(1, 0))
	whole := NewHasher(Options{})
	parts := []*Hasher{NewHasher(Options{}), NewHasher(Options{}), NewHasher(Options{})}
	for _, i := range rnd.Perm(500) {
		key := keys.Encode([]byte{byte(i)}, []byte{byte(i >> 8)})
		v := mutation.Value{Timetag: hlc.Timetag(i) << 1, Data: make([]byte, rnd.IntN(50))}
		if err := errors.Join(whole.Add(key, v), parts[rnd.IntN(3)].Add(key, v)); err != nil {
			t.Fatal(err)
		}
	}
	if sum := parts[2].Digest().Merge(parts[0].Digest()).Merge(parts[1].Digest()); sum != whole.Digest() || sum.Rows != 500 {
		t.Fatalf("parts %v, whole %v", sum, whole.Digest())
	}
}

// TestFieldsDoNotRunTogether: moving a byte from one field to the next is another row (D3).
func TestFieldsDoNotRunTogether(t *testing.T) {
	seen := map[Sum]string{}
	for _, r := range []struct{ h, s, d string }{{"ab", "c", "d"}, {"a", "bc", "d"}, {"ab", "", "cd"}, {"", "abc", "d"}, {"ab", "cd", ""}} {
		h := NewHasher(Options{})
		if err := h.Add(keys.Encode([]byte(r.h), []byte(r.s)), mutation.Value{Data: []byte(r.d)}); err != nil {
			t.Fatal(err)
		}
		if other, ok := seen[h.Digest().Sum]; ok {
			t.Errorf("%v has the digest of %s", r, other)
		}
		seen[h.Digest().Sum] = r.h + "|" + r.s + "|" + r.d
	}
}

func TestSumArithmetic(t *testing.T) {
	f := func(a, b, c Sum) bool {
		return a.Add(b) == b.Add(a) && a.Add(b).Add(c) == a.Add(b.Add(c)) && a.Add(b).Sub(b) == a && a.Sub(a) == Sum{}
	}
	if err := quick.Check(f, nil); err != nil {
		t.Error(err)
	}
	one := Sum{15: 1}
	if top := (Sum{}).Sub(one); top.String() != strings.Repeat("f", 32) || top.Add(one) != (Sum{}) {
		t.Errorf("0 - 1 = %s", top)
	}
	if carried := (Sum{8: 0xff, 9: 0xff, 10: 0xff, 11: 0xff, 12: 0xff, 13: 0xff, 14: 0xff, 15: 0xff}).Add(one); carried != (Sum{7: 1}) {
		t.Errorf("carry: %s", carried)
	}
}

func FuzzParseSum(f *testing.F) {
	f.Add(strings.Repeat("0f", 16))
	f.Add("")
	f.Fuzz(func(t *testing.T, text string) {
		sum, err := ParseSum(text)
		if err == nil && sum.String() != strings.ToLower(text) {
			t.Fatalf("%q became %s", text, sum)
		}
	})
}

// The stored digest counts what no reader sees, and is the sum of the rows' numbers.
func TestStored(t *testing.T) {
	h, live := NewHasher(Options{AtSeconds: 10, Stored: true}), NewHasher(Options{AtSeconds: 10})
	key := keys.Encode([]byte("h"), []byte("s"))
	var want Sum
	for _, v := range []mutation.Value{{Timetag: hlc.NewTimetag(1, 1, true)}, {ExpireTS: 5, Data: []byte("x")}, {Data: []byte("y")}} {
		number, err := NewHasher(Options{}).AddRow(key, v)
		if err != nil {
			t.Fatal(err)
		}
		want = want.Add(number)
		if err := errors.Join(h.Add(key, v), live.Add(key, v)); err != nil {
			t.Fatal(err)
		}
	}
	if d := h.Digest(); d.Rows != 3 || d.Sum != want {
		t.Errorf("stored: %v, want 3 rows and %v", d, want)
	}
	if d := live.Digest(); d.Rows != 1 {
		t.Errorf("live: %v, want one row", d)
	}
}
