package store

import (
	"bytes"
	"encoding/hex"
	"errors"
	"io"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/pegasuskv/pegasus/internal/testenv"
)

func testKey(t *testing.T, text string) *Key {
	t.Helper()
	path := testenv.TempFile(t, "key", text)
	k, err := ReadKey(path)
	if err != nil {
		t.Fatal(err)
	}
	return k
}

// The size of a ciphertext is known from that of the content: at every border of its segments.
func TestSealedBytes(t *testing.T) {
	k := testKey(t, NewKeyText())
	const first, next = segmentBytes - headerBytes - tagBytes, segmentBytes - tagBytes
	for _, n := range []int{0, 1, first - 1, first, first + 1, first + next, first + next + 1} {
		plain := bytes.Repeat([]byte{7}, n)
		sealed, err := k.seal(io.NopCloser(bytes.NewReader(plain)), "")
		if err != nil {
			t.Fatal(err)
		}
		data, err := io.ReadAll(sealed)
		if err != nil || int64(len(data)) != sealedBytes(int64(n)) {
			t.Errorf("%d bytes become %d (%v), want %d", n, len(data), err, sealedBytes(int64(n)))
		}
		opened, err := k.open(io.NopCloser(bytes.NewReader(data)), "name", "")
		if err != nil {
			t.Fatal(err)
		}
		if got, err := io.ReadAll(opened); err != nil || !bytes.Equal(got, plain) {
			t.Errorf("%d bytes come back as %d: %v", n, len(got), err)
		}
		data[len(data)-1] ^= 1
		opened, err = k.open(io.NopCloser(bytes.NewReader(data)), "name", "")
		if err == nil {
			_, err = io.ReadAll(opened)
		}
		if !errors.Is(err, ErrDamaged) {
			t.Errorf("changed: %v", err)
		}
	}
}

// These are in docs/formats/backup.md, for readers in other languages.
func TestKeyVectors(t *testing.T) {
	k := testKey(t, strings.Repeat("0123456789abcdef", 4)+"\n")
	const sealed = "28548455c08e242ca9b21f8e59e4d6261dbd5d19e490ffa1fcf05906ca21d08b446483e7a623cf99e12a767fb28138ef1cfcbb46dd96b21f88477682be"
	if got := k.ID(); got != "1922ce11" {
		t.Errorf("id %s", got)
	}
	if got := k.objectHash(strings.Repeat("ab", 32)); got != "55dcf937bbfbc4760461b1aa727b2a53378a705220ce12c9cc4b7aa38948e28c" {
		t.Errorf("name %s", got)
	}
	raw, err := hex.DecodeString(sealed)
	if err != nil {
		t.Fatal(err)
	}
	r, err := k.open(io.NopCloser(bytes.NewReader(raw)), "vector", "")
	if err != nil {
		t.Fatal(err)
	}
	if got, err := io.ReadAll(r); err != nil || string(got) != "hello" {
		t.Errorf("%q %v", got, err)
	}
}

func TestBadKeyFiles(t *testing.T) {
	path := filepath.Join(t.TempDir(), "key")
	if _, err := ReadKey(path); err == nil {
		t.Error("a missing file is a key")
	}
	for _, text := range []string{"", "ab", strings.Repeat("zz", 32), strings.Repeat("ab", 33)} {
		testenv.WriteFile(t, path, text)
		if _, err := ReadKey(path); err == nil || !strings.Contains(err.Error(), path) {
			t.Errorf("%q: %v", text, err)
		}
	}
}

func TestKeyLists(t *testing.T) {
	dir := t.TempDir()
	id := map[string]string{}
	for _, name := range []string{"a", "b", "with,comma"} {
		testenv.WriteFile(t, filepath.Join(dir, name), NewKeyText())
		k, _ := ReadKey(filepath.Join(dir, name))
		id[name] = k.ID()
	}
	t.Chdir(dir)
	for list, want := range map[string][]string{"": nil, "a": {id["a"]}, "b, a,b,": {id["b"], id["a"]}, "with,comma": {id["with,comma"]}} {
		if k, err := ReadKeyList(list); err != nil || !slices.Equal(k.IDs(), want) {
			t.Errorf("%q: %v, want %v: %v", list, k.IDs(), want, err)
		}
	}
	if _, err := ReadKeyList("a,typo"); err == nil || !strings.Contains(err.Error(), "typo") {
		t.Errorf("a missing file in a list: %v", err)
	}
}
