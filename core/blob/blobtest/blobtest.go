// Package blobtest is the conformance suite for implementations of blob.Store. Each check is a
// function of a store, so the suite itself is tested: every planted fault must fail its check.
//
// This package is not meant for applications, which use package core/client.
package blobtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"testing"
	"testing/iotest"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Check is one property of a store, which is empty at the start.
type Check struct {
	Name string
	Run  func(ctx context.Context, s blob.Store) error
}

// Checks are all checks. Each has a minute, unless the store's calls end sooner.
var Checks = []Check{
	{"sizes", checkSizes},
	{"exclusive", checkExclusive},
	{"exclusive among many", checkRace},
	{"whole or not at all", checkAtomic},
	{"content that fails", checkFailingContent},
	{"cancelled create", checkCancelledCreate},
	{"cancelled before", checkCancelledBefore},
	{"cancelled read", checkCancelledRead},
	{"ranges", checkRanges},
	{"many readers", checkManyReaders},
	{"names", checkNames},
	{"files and folders", checkFilesAndFolders},
	{fileOrFolder, checkFileOrFolder},
	{"list", checkList},
	{"remove", checkRemove},
	{"many at once", checkMany},
	{"read all", checkReadAll},
}

const fileOrFolder = "a file or a folder"

// checkLimit bounds one check.
const checkLimit = 3 * time.Minute

// Run runs all checks, each on a store that open makes, in an empty folder of its own.
func Run(t *testing.T, open func(t *testing.T) blob.Store) { run(t, Checks, open) }

// RunFlat is Run for an object store, in which a name can be a file and a folder at once.
func RunFlat(t *testing.T, open func(t *testing.T) blob.Store) {
	run(t, slices.DeleteFunc(slices.Clone(Checks), func(c Check) bool { return c.Name == fileOrFolder }), open)
}

func run(t *testing.T, checks []Check, open func(t *testing.T) blob.Store) {
	for _, check := range checks {
		t.Run(strings.ReplaceAll(check.Name, " ", "_"), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), checkLimit)
			defer cancel()
			s := open(t)
			if err := check.Run(ctx, s); err != nil {
				t.Error(err)
			}
			if err := s.Close(); err != nil {
				t.Errorf("close: %v", err)
			}
			if err := checkClosed(ctx, s); err != nil {
				t.Error(err)
			}
		})
	}
}

// Pattern is n bytes that differ from those of every other seed, and at every offset.
func Pattern(seed uint64, n int) []byte {
	var key [32]byte
	key[0] = byte(seed)
	key[1] = byte(seed >> 8)
	key[2] = byte(seed >> 16)
	key[3] = byte(seed >> 24)
	data := make([]byte, n)
	_, _ = rand.NewChaCha8(key).Read(data)
	return data
}

// Verify reads a file whole and compares it.
func Verify(ctx context.Context, s blob.Store, name string, want []byte) error {
	r, err := s.Open(ctx, name, 0, -1)
	if err != nil {
		return err
	}
	got, err := io.ReadAll(r)
	if err != nil {
		return err
	}
	if err := r.Close(); err != nil {
		return err
	}
	if !bytes.Equal(got, want) {
		return fmt.Errorf("%s: read %d bytes that differ from the %d written", name, len(got), len(want))
	}
	return nil
}

func create(ctx context.Context, s blob.Store, name string, data []byte) error {
	info, err := s.Create(ctx, name, blob.Bytes(data))
	if err != nil {
		return err
	}
	if info.Name != name || info.Bytes != int64(len(data)) || time.Since(info.Modified).Abs() > time.Hour {
		return fmt.Errorf("create of %s returned %+v for %d bytes", name, info, len(data))
	}
	return nil
}

// wants holds an error to the kind that is expected; nil for none.
func wants(what string, err, kind error) error {
	if !errors.Is(err, kind) {
		return fmt.Errorf("%s: got %v, want %v", what, err, kind)
	}
	return nil
}

func names(ctx context.Context, s blob.Store, folder string) ([]string, error) {
	var all []string
	for info, err := range s.List(ctx, folder) {
		if err != nil {
			return nil, err
		}
		all = append(all, info.Name)
	}
	return all, nil
}

// wantNames holds a listing to the names expected, in order.
func wantNames(ctx context.Context, s blob.Store, folder string, want ...string) error {
	got, err := names(ctx, s, folder)
	if err == nil && !slices.Equal(got, want) {
		err = fmt.Errorf("list of %q is %q, want %q", folder, got, want)
	}
	return err
}

// invisible holds a name to be absent for every call.
func invisible(ctx context.Context, s blob.Store, name string) error {
	_, statErr := s.Stat(ctx, name)
	r, openErr := s.Open(ctx, name, 0, -1)
	if openErr == nil {
		r.Close()
	}
	return errors.Join(wants("stat of a name that is not there", statErr, fs.ErrNotExist), wants("open of a name that is not there", openErr, fs.ErrNotExist), wantNames(ctx, s, ""))
}

func checkSizes(ctx context.Context, s blob.Store) error {
	for _, n := range []int{0, 1, 511, 512, 513, 1 << 16, 1<<16 + 1, 1<<20 - 1, 1 << 20, 1<<20 + 1, 3<<20 + 7} {
		name, data := fmt.Sprintf("size/%d", n), Pattern(uint64(n), n)
		if err := create(ctx, s, name, data); err != nil {
			return err
		}
		if err := Verify(ctx, s, name, data); err != nil {
			return err
		}
		info, err := s.Stat(ctx, name)
		if err != nil {
			return err
		}
		if info.Name != name || info.Bytes != int64(n) || time.Since(info.Modified).Abs() > time.Hour {
			return fmt.Errorf("stat of %s: %+v", name, info)
		}
	}
	return nil
}

func checkExclusive(ctx context.Context, s blob.Store) error {
	if err := create(ctx, s, "a/b", []byte("first")); err != nil {
		return err
	}
	for _, data := range []string{"second", "", "first"} {
		if err := wants("create of a name that is taken", create(ctx, s, "a/b", []byte(data)), fs.ErrExist); err != nil {
			return err
		}
	}
	return errors.Join(Verify(ctx, s, "a/b", []byte("first")), wantNames(ctx, s, "", "a/b"))
}

func checkRace(ctx context.Context, s blob.Store) error {
	const rounds, writers = 5, 8
	for round := range rounds {
		name := fmt.Sprintf("race/%d/name", round)
		errs := make([]error, writers)
		// All have read their content before any may finish: whoever looks only before it writes sees no file.
		var written, all sync.WaitGroup
		written.Add(writers)
		for i := range writers {
			all.Go(func() {
				content := &gate{data: Pattern(uint64(i), 1000), at: func() { written.Done(); written.Wait() }}
				_, errs[i] = s.Create(ctx, name, content.open)
			})
		}
		all.Wait()
		winner := -1
		for i, err := range errs {
			switch {
			case err == nil && winner >= 0:
				return fmt.Errorf("round %d: %d and %d both created the file", round, winner, i)
			case err == nil:
				winner = i
			case !errors.Is(err, fs.ErrExist):
				return fmt.Errorf("round %d: got %w, want %w", round, err, fs.ErrExist)
			}
		}
		if winner < 0 {
			return fmt.Errorf("round %d: nobody created the file", round)
		}
		if err := Verify(ctx, s, name, Pattern(uint64(winner), 1000)); err != nil {
			return err
		}
	}
	return nil
}

// gate is content that calls at once, at its end.
type gate struct {
	data []byte
	at   func()
	once sync.Once
}

func (g *gate) open() (io.ReadCloser, error) {
	return io.NopCloser(io.MultiReader(bytes.NewReader(g.data), readerFunc(func([]byte) (int, error) { g.once.Do(g.at); return 0, io.EOF }))), nil
}

type readerFunc func([]byte) (int, error)

func (f readerFunc) Read(p []byte) (int, error) { return f(p) }

func checkAtomic(ctx context.Context, s blob.Store) error {
	data := Pattern(1, 2<<20)
	half := make(chan error, 1) // what was seen when all but the end of the content was read
	content := &gate{data: data, at: func() { half <- invisible(ctx, s, "folder/name") }}
	if _, err := s.Create(ctx, "folder/name", content.open); err != nil {
		return err
	}
	return errors.Join(<-half, Verify(ctx, s, "folder/name", data), wantNames(ctx, s, "", "folder/name"))
}

var errContent = errors.New("the content broke")

func checkFailingContent(ctx context.Context, s blob.Store) error {
	opened := 0
	broken := func() (io.ReadCloser, error) {
		opened++
		return io.NopCloser(io.MultiReader(bytes.NewReader(Pattern(2, 1<<20+5)), readerFunc(func([]byte) (int, error) { return 0, errContent }))), nil
	}
	_, err := s.Create(ctx, "name", broken)
	if err := errors.Join(wants("content that fails", err, errContent), invisible(ctx, s, "name")); err != nil {
		return err
	}
	if opened != 1 {
		return fmt.Errorf("content that fails was read %d times", opened)
	}
	_, err = s.Create(ctx, "name", func() (io.ReadCloser, error) { return nil, errContent })
	if err := errors.Join(wants("content that cannot be opened", err, errContent), invisible(ctx, s, "name")); err != nil {
		return err
	}
	_, err = s.Create(ctx, "name", func() (io.ReadCloser, error) {
		return io.NopCloser(io.MultiReader(strings.NewReader("half"), iotest.ErrReader(io.ErrUnexpectedEOF))), nil
	})
	if err := errors.Join(wants("content that ends early", err, io.ErrUnexpectedEOF), invisible(ctx, s, "name")); err != nil {
		return err
	}
	return create(ctx, s, "name", []byte("now it works"))
}

// promptly is how long a cancelled call may take.
const promptly = 5 * time.Second

func checkCancelledCreate(ctx context.Context, s blob.Store) error {
	cause := errors.New("changed my mind")
	cancelled, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	data := Pattern(3, 64<<10)
	endless := func() (io.ReadCloser, error) {
		chunks := 0
		return io.NopCloser(readerFunc(func(p []byte) (int, error) {
			chunks++
			if chunks == 50 {
				cancel(cause)
			}
			return copy(p, data), nil
		})), nil
	}
	start := time.Now()
	_, err := s.Create(cancelled, "name", endless)
	took := time.Since(start)
	if err := wants("a create that was cancelled", err, cause); err != nil {
		return err
	}
	if took > promptly {
		return fmt.Errorf("a create that was cancelled took %v", took)
	}
	return errors.Join(invisible(ctx, s, "name"), create(ctx, s, "name", data), Verify(ctx, s, "name", data))
}

func checkCancelledBefore(ctx context.Context, s blob.Store) error {
	if err := create(ctx, s, "name", []byte("x")); err != nil {
		return err
	}
	cause := errors.New("cancelled before")
	cancelled, cancel := context.WithCancelCause(ctx)
	cancel(cause)
	return errors.Join(everyCall(cancelled, s, cause), Verify(ctx, s, "name", []byte("x")), wantNames(ctx, s, "", "name"))
}

// everyCall holds every method to the same error.
func everyCall(ctx context.Context, s blob.Store, want error) error {
	_, createErr := s.Create(ctx, "other", blob.Bytes(nil))
	_, statErr := s.Stat(ctx, "name")
	_, openErr := s.Open(ctx, "name", 0, -1)
	_, listErr := names(ctx, s, "")
	return errors.Join(wants("create", createErr, want), wants("stat", statErr, want), wants("open", openErr, want), wants("list", listErr, want),
		wants("remove", s.Remove(ctx, "name"), want))
}

func checkClosed(ctx context.Context, s blob.Store) error {
	if err := everyCall(ctx, s, fs.ErrClosed); err != nil {
		return fmt.Errorf("after close: %w", err)
	}
	return wants("a second close", s.Close(), nil)
}

func checkCancelledRead(ctx context.Context, s blob.Store) error {
	data := Pattern(4, 4<<20)
	if err := create(ctx, s, "name", data); err != nil {
		return err
	}
	cause := errors.New("read enough")
	cancelled, cancel := context.WithCancelCause(ctx)
	defer cancel(nil)
	r, err := s.Open(cancelled, "name", 0, -1)
	if err != nil {
		return err
	}
	defer r.Close()
	if _, err := io.ReadFull(r, make([]byte, 100)); err != nil {
		return err
	}
	cancel(cause)
	_, err = io.Copy(io.Discard, r)
	return wants("a read that was cancelled", err, cause)
}

func checkRanges(ctx context.Context, s blob.Store) error {
	const size = 2<<20 + 100
	data := Pattern(5, size)
	if err := create(ctx, s, "name", data); err != nil {
		return err
	}
	for _, r := range []struct{ offset, bytes int64 }{
		{0, 0}, {0, 1}, {0, size}, {1, 511}, {511, 2}, {513, -1}, {1 << 20, 1}, {1<<20 - 1, 2}, {1<<20 - 1, 1 << 20}, {size - 1, 1}, {size - 1, -1}, {size, 0}, {size, -1},
	} {
		got, err := readRange(ctx, s, r.offset, r.bytes)
		if err != nil {
			return fmt.Errorf("range of %d bytes from %d: %w", r.bytes, r.offset, err)
		}
		end := r.offset + r.bytes
		if r.bytes < 0 {
			end = size
		}
		if !bytes.Equal(got, data[r.offset:end]) {
			return fmt.Errorf("range of %d bytes from %d: got %d bytes, other ones than were written", r.bytes, r.offset, len(got))
		}
	}
	for _, r := range []struct{ offset, bytes int64 }{{-1, 1}, {0, size + 1}, {size, 1}, {size + 1, 0}, {size + 1, -1}, {1, 1<<63 - 1}} {
		_, err := readRange(ctx, s, r.offset, r.bytes)
		if err := wants(fmt.Sprintf("range of %d bytes from %d", r.bytes, r.offset), err, fs.ErrInvalid); err != nil {
			return err
		}
	}
	return nil
}

func readRange(ctx context.Context, s blob.Store, offset, bytes int64) ([]byte, error) {
	r, err := s.Open(ctx, "name", offset, bytes)
	if err != nil {
		return nil, err
	}
	defer r.Close()
	return io.ReadAll(r)
}

func checkManyReaders(ctx context.Context, s blob.Store) error {
	const readers, each = 8, 400 << 10
	data := Pattern(6, readers*each)
	if err := create(ctx, s, "name", data); err != nil {
		return err
	}
	errs := make([]error, readers)
	var all sync.WaitGroup
	for i := range readers {
		all.Go(func() {
			got, err := readRange(ctx, s, int64(i*each), each)
			if err == nil && !bytes.Equal(got, data[i*each:(i+1)*each]) {
				err = fmt.Errorf("reader %d got other bytes than were written", i)
			}
			errs[i] = err
		})
	}
	all.Wait()
	return errors.Join(errs...)
}

func checkNames(ctx context.Context, s blob.Store) error {
	long := strings.Repeat("n", 200)
	good := []string{"a", "a.sst", "x/y/z", "A-b_c=d+e@f%20", "0", "a..b", "a.", long + "/" + long}
	for _, name := range good {
		if err := create(ctx, s, "good/"+name, []byte(name)); err != nil {
			return fmt.Errorf("name %q: %w", name, err)
		}
		if err := Verify(ctx, s, "good/"+name, []byte(name)); err != nil {
			return fmt.Errorf("name %q: %w", name, err)
		}
	}
	for _, name := range []string{"", "/", "/a", "a/", "a//b", ".", "..", "../a", "a/../b", "a/./b", ".tmp/a", "a/.hidden", "a:b", "a\\b", "a b", "a\x00", "é", "a\xff", "*", long + "n", strings.Repeat("n/", 2500) + "n"} {
		_, createErr := s.Create(ctx, name, blob.Bytes(nil))
		_, statErr := s.Stat(ctx, name)
		_, openErr := s.Open(ctx, name, 0, -1)
		err := errors.Join(wants("create", createErr, fs.ErrInvalid), wants("stat", statErr, fs.ErrInvalid), wants("open", openErr, fs.ErrInvalid), wants("remove", s.Remove(ctx, name), fs.ErrInvalid))
		if name != "" {
			_, listErr := names(ctx, s, name)
			err = errors.Join(err, wants("list", listErr, fs.ErrInvalid))
		}
		if err != nil {
			return fmt.Errorf("name %.50q: %w", name, err)
		}
	}
	all, err := names(ctx, s, "")
	if err == nil && len(all) != len(good) {
		err = fmt.Errorf("%d names after %d were created: %.500q", len(all), len(good), all)
	}
	return err
}

func checkFilesAndFolders(ctx context.Context, s blob.Store) error {
	if err := create(ctx, s, "folder/file", []byte("x")); err != nil {
		return err
	}
	_, statErr := s.Stat(ctx, "folder")
	_, openErr := s.Open(ctx, "folder", 0, -1)
	_, belowErr := s.Stat(ctx, "folder/file/below")
	_, openBelowErr := s.Open(ctx, "folder/file/below", 0, -1)
	return errors.Join(
		wants("stat of a folder", statErr, fs.ErrNotExist),
		wants("open of a folder", openErr, fs.ErrNotExist),
		wants("remove of a folder", s.Remove(ctx, "folder"), fs.ErrNotExist),
		wants("stat below a file", belowErr, fs.ErrNotExist),
		wants("open below a file", openBelowErr, fs.ErrNotExist),
		wants("remove below a file", s.Remove(ctx, "folder/file/below"), fs.ErrNotExist),
		wantNames(ctx, s, "folder/file"),
		wantNames(ctx, s, "folder/file/below"),
		wantNames(ctx, s, "", "folder/file"),
		Verify(ctx, s, "folder/file", []byte("x")),
	)
}

func checkFileOrFolder(ctx context.Context, s blob.Store) error {
	if err := create(ctx, s, "folder/file", []byte("x")); err != nil {
		return err
	}
	return errors.Join(
		wants("create of a name that is a folder", create(ctx, s, "folder", []byte("x")), fs.ErrExist),
		wants("create below a file", create(ctx, s, "folder/file/below", []byte("x")), fs.ErrExist),
		wantNames(ctx, s, "", "folder/file"),
		Verify(ctx, s, "folder/file", []byte("x")),
	)
}

func checkList(ctx context.Context, s blob.Store) error {
	if err := wantNames(ctx, s, ""); err != nil {
		return err
	}
	for _, name := range []string{"b/2", "b/10", "b/sub/1", "a", "c", "bb"} {
		if err := create(ctx, s, name, []byte(name)); err != nil {
			return err
		}
	}
	for info, err := range s.List(ctx, "b") {
		if err != nil {
			return err
		}
		if info.Bytes != int64(len(info.Name)) || time.Since(info.Modified).Abs() > time.Hour {
			return fmt.Errorf("list yields %+v", info)
		}
	}
	seen := 0
	for range s.List(ctx, "") {
		seen++
		if seen == 2 {
			break // a caller may stop
		}
	}
	return errors.Join(
		wantNames(ctx, s, "", "a", "b/10", "b/2", "b/sub/1", "bb", "c"),
		wantNames(ctx, s, "b", "b/10", "b/2", "b/sub/1"),
		wantNames(ctx, s, "b/sub", "b/sub/1"),
		wantNames(ctx, s, "missing"), wantNames(ctx, s, "b/missing"),
	)
}

func checkRemove(ctx context.Context, s blob.Store) error {
	for _, name := range []string{"a/b/c", "a/d", "e"} {
		if err := create(ctx, s, name, []byte(name)); err != nil {
			return err
		}
	}
	if err := errors.Join(s.Remove(ctx, "a/b/c"), wantNames(ctx, s, "", "a/d", "e")); err != nil {
		return err
	}
	err := errors.Join(
		wants("a second remove", s.Remove(ctx, "a/b/c"), fs.ErrNotExist),
		wants("remove of what never was", s.Remove(ctx, "x/y"), fs.ErrNotExist),
		// The folder went with its last file, so its name is free.
		wants("create where a folder was", create(ctx, s, "a/b", []byte("now a file")), nil),
		Verify(ctx, s, "a/b", []byte("now a file")),
		s.Remove(ctx, "a/b"), s.Remove(ctx, "a/d"), s.Remove(ctx, "e"),
		wantNames(ctx, s, ""),
	)
	if err != nil {
		return err
	}
	// The name can be used again, with another content.
	return errors.Join(create(ctx, s, "a/d", []byte("again")), Verify(ctx, s, "a/d", []byte("again")))
}

// checkMany lets goroutines create, read, list and remove in one folder, which becomes empty now and then.
func checkMany(ctx context.Context, s blob.Store) error {
	const workers, rounds = 6, 8
	errs := make([]error, workers)
	var all sync.WaitGroup
	for i := range workers {
		all.Go(func() {
			for round := range rounds {
				name, data := fmt.Sprintf("shared/%d", i), Pattern(uint64(i*rounds+round), 2000)
				_, listErr := names(ctx, s, "")
				err := errors.Join(create(ctx, s, name, data), Verify(ctx, s, name, data), listErr, s.Remove(ctx, name))
				if err != nil {
					errs[i] = fmt.Errorf("worker %d, round %d: %w", i, round, err)
					return
				}
			}
		})
	}
	all.Wait()
	return errors.Join(errors.Join(errs...), wantNames(ctx, s, ""))
}

func checkReadAll(ctx context.Context, s blob.Store) error {
	if err := create(ctx, s, "small", []byte("12345")); err != nil {
		return err
	}
	got, err := blob.ReadAll(ctx, s, "small", 5)
	if err != nil || string(got) != "12345" {
		return fmt.Errorf("read of 5 bytes with a limit of 5: %q, %w", got, err)
	}
	if _, err := blob.ReadAll(ctx, s, "small", 4); err == nil || !strings.Contains(err.Error(), "small has 5 bytes") {
		return fmt.Errorf("read of 5 bytes with a limit of 4: %w", err)
	}
	_, err = blob.ReadAll(ctx, s, "missing", 4)
	return wants("read of what is not there", err, fs.ErrNotExist)
}
