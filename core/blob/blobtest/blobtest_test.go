package blobtest

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"iter"
	"path"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// memory is a store without a fault, but for the one that is planted.
type memory struct {
	fault  string
	mu     sync.Mutex
	files  map[string][]byte
	closed bool
}

func (m *memory) begin(ctx context.Context, check error) error {
	if m.closed {
		return fs.ErrClosed
	}
	if ctx.Err() != nil && m.fault != "ignores its context" {
		return context.Cause(ctx)
	}
	return check
}

func (m *memory) isFolder(name string) bool {
	for other := range m.files {
		if strings.HasPrefix(other, name+"/") {
			return true
		}
	}
	return false
}

// taken says whether a file cannot have this name.
func (m *memory) taken(name string) bool {
	for above := path.Dir(name); above != "." && above != "/"; above = path.Dir(above) {
		if _, ok := m.files[above]; ok && m.fault != "puts files below files" {
			return true
		}
	}
	_, ok := m.files[name]
	return ok || m.isFolder(name)
}

func (m *memory) Create(ctx context.Context, name string, content blob.Content) (blob.Info, error) {
	m.mu.Lock()
	check := blob.CheckName(name)
	if m.fault == "takes any name" {
		check = nil
	}
	err := m.begin(ctx, check)
	looked := err == nil && m.taken(name)
	m.mu.Unlock()
	if err != nil {
		return blob.Info{}, err
	}
	if looked && m.fault != "overwrites" {
		return blob.Info{}, fs.ErrExist
	}
	r, err := content()
	if err != nil {
		return blob.Info{}, err
	}
	var data []byte
	chunk := make([]byte, 1<<16)
	for {
		if err := m.begin(ctx, nil); err != nil {
			return blob.Info{}, err
		}
		n, err := r.Read(chunk)
		data = append(data, chunk[:n]...)
		if m.fault == "shows what it has" {
			m.mu.Lock()
			m.files[name] = data
			m.mu.Unlock()
		}
		if err == io.EOF {
			break
		}
		if err != nil && m.fault == "keeps the beginning" {
			break
		}
		if err != nil {
			return blob.Info{}, err
		}
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.taken(name) && !slices.Contains([]string{"overwrites", "looks before it writes", "shows what it has"}, m.fault) {
		return blob.Info{}, fs.ErrExist
	}
	if m.fault == "drops the last byte" && len(data) > 1<<20 {
		data = data[:len(data)-1]
	}
	m.files[name] = data
	return blob.Info{Name: name, Bytes: int64(len(data)), Modified: time.Now()}, nil
}

func (m *memory) find(ctx context.Context, name string) ([]byte, error) {
	m.mu.Lock()
	defer m.mu.Unlock()
	if err := m.begin(ctx, blob.CheckName(name)); err != nil {
		return nil, err
	}
	data, ok := m.files[name]
	if !ok && (m.fault != "takes folders for files" || !m.isFolder(name)) {
		return nil, fs.ErrNotExist
	}
	return data, nil
}

func (m *memory) Stat(ctx context.Context, name string) (blob.Info, error) {
	data, err := m.find(ctx, name)
	size := int64(len(data))
	if m.fault == "tells a wrong size" && size > 512 {
		size = size / 512 * 512
	}
	return blob.Info{Name: name, Bytes: size, Modified: time.Now()}, err
}

func (m *memory) Open(ctx context.Context, name string, offset, n int64) (io.ReadCloser, error) {
	data, err := m.find(ctx, name)
	if err != nil {
		return nil, err
	}
	if m.fault == "cuts ranges" && n > int64(len(data))-offset {
		n = -1
	}
	end, err := blob.CheckRange(offset, n, int64(len(data)))
	if err != nil {
		return nil, err
	}
	if m.fault == "reads from the start" {
		end, offset = end-offset, 0
	}
	if m.fault == "reads short" && end-offset > 1<<20 {
		end -= 512
	}
	r := bytes.NewReader(data[offset:end])
	return io.NopCloser(readerFunc(func(p []byte) (int, error) {
		if err := m.begin(ctx, nil); err != nil {
			return 0, err
		}
		return r.Read(p)
	})), nil
}

func (m *memory) List(ctx context.Context, folder string) iter.Seq2[blob.Info, error] {
	return func(yield func(blob.Info, error) bool) {
		m.mu.Lock()
		err := m.begin(ctx, blob.CheckFolder(folder))
		var found []blob.Info
		for name, data := range m.files {
			if folder == "" || strings.HasPrefix(name, folder+"/") || m.fault == "lists by prefix" && strings.HasPrefix(name, folder) {
				found = append(found, blob.Info{Name: name, Bytes: int64(len(data)), Modified: time.Now()})
			}
		}
		m.mu.Unlock()
		if err != nil {
			yield(blob.Info{}, err)
			return
		}
		slices.SortFunc(found, func(a, b blob.Info) int {
			return slices.Compare(strings.Split(a.Name, "/"), strings.Split(b.Name, "/"))
		})
		if m.fault == "lists without order" {
			slices.Reverse(found)
		}
		if m.fault == "forgets one" && len(found) > 2 {
			found = found[1:]
		}
		for _, info := range found {
			if !yield(info, nil) {
				return
			}
		}
	}
}

func (m *memory) Remove(ctx context.Context, name string) error {
	if _, err := m.find(ctx, name); err != nil {
		if m.fault == "removes what is not there" && errors.Is(err, fs.ErrNotExist) {
			return nil
		}
		return err
	}
	m.mu.Lock()
	defer m.mu.Unlock()
	if m.fault != "removes nothing" {
		delete(m.files, name)
	}
	return nil
}

func (m *memory) String() string { return "memory" }

func (m *memory) Close() error { m.closed = true; return nil }

// The suite passes a store without faults.
func TestFaultless(t *testing.T) {
	Run(t, func(*testing.T) blob.Store { return &memory{files: map[string][]byte{}} })
}

// Every planted fault fails the check that is meant for it.
func TestPlantedFaults(t *testing.T) {
	for fault, check := range map[string]string{
		"overwrites":                "exclusive",
		"looks before it writes":    "exclusive among many",
		"shows what it has":         "whole or not at all",
		"keeps the beginning":       "content that fails",
		"ignores its context":       "cancelled before",
		"drops the last byte":       "sizes",
		"reads short":               "sizes",
		"tells a wrong size":        "sizes",
		"cuts ranges":               "ranges",
		"reads from the start":      "ranges",
		"takes any name":            "names",
		"takes folders for files":   "files and folders",
		"puts files below files":    fileOrFolder,
		"lists by prefix":           "list",
		"lists without order":       "list",
		"forgets one":               "list",
		"removes what is not there": "remove",
		"removes nothing":           "remove",
	} {
		t.Run(strings.ReplaceAll(fault, " ", "_"), func(t *testing.T) {
			ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
			defer cancel()
			i := slices.IndexFunc(Checks, func(c Check) bool { return c.Name == check })
			if i < 0 {
				t.Fatalf("no check %q", check)
			}
			err := Checks[i].Run(ctx, &memory{fault: fault, files: map[string][]byte{}})
			if err == nil {
				t.Errorf("a store that %s passes the check %q", fault, check)
			}
			t.Log(fmt.Sprint(err))
		})
	}
}
