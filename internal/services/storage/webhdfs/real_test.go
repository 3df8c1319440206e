package webhdfs

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"log/slog"
	"net/http"
	"net/url"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/core/blob/hdfs"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/basics/dirowner"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

func open(t *testing.T, opts Options) *Store {
	t.Helper()
	opts.Logger = slog.New(slog.NewTextHandler(t.Output(), nil))
	s, err := Open(t.Context(), opts)
	testenv.Must(t, err)
	t.Cleanup(func() { s.Close() })
	return s
}

func roundTrip(t *testing.T, s blob.Store, name string, data []byte) {
	t.Helper()
	_, err := s.Create(t.Context(), name, blob.Bytes(data))
	testenv.Must(t, err)
	testenv.Must(t, blobtest.Verify(t.Context(), s, name, data))
}

func wantError(t *testing.T, err, kind error, text string) {
	t.Helper()
	if !errors.Is(err, kind) || !strings.Contains(err.Error(), text) {
		t.Errorf("got %v, want %v with %q", err, kind, text)
	}
}

// blocksWith returns the DataNodes' block files that contain data.
func blocksWith(t *testing.T, h *services.HDFS, data []byte) (found []string) {
	t.Helper()
	for _, dir := range h.DataDirs {
		files, err := filepath.Glob(filepath.Join(dir, "current/BP-*/current/finalized/*/*/blk_*[0-9]"))
		testenv.Must(t, err)
		for _, file := range files {
			if block, _ := os.ReadFile(file); bytes.Contains(block, data) { // what is removed meanwhile is not ours
				found = append(found, file)
			}
		}
	}
	return found
}

func TestErasureCodingAndEncryptionZone(t *testing.T) {
	h := services.RunHDFS(t, services.HDFSOptions{DataNodes: 3, Keys: true, Properties: map[string]string{
		"dfs.ls.limit": "2", "dfs.client.retry.window.base": "10", "dfs.namenode.redundancy.considerLoad": "false",
	}})
	striped, zone, err := h.MakeSpecialFolders(t.Context())
	testenv.Must(t, err)
	in := func(t *testing.T, parent string) Options {
		return Options{URL: h.WebURL() + parent + "/" + strings.ReplaceAll(t.Name(), "/", "-"), User: "tester"}
	}

	// This comes first, while the DataNodes' counters are zero. The file has two block groups of 16 MiB, or three blocks of 8.
	t.Run("synced", func(t *testing.T) {
		want := 0
		for folder, blocks := range map[string]int{striped: 2 * 3, zone: 3 * 2} {
			opts := in(t, folder)
			opts.Replication = 2
			data := blobtest.Pattern(uint64(len(folder)), 19<<20)
			roundTrip(t, open(t, opts), "file", data)
			if plain := blocksWith(t, h, data[:100]); (len(plain) == 0) != (folder == zone) {
				t.Errorf("%s: the content is in %q", folder, plain)
			}
			want += blocks
			testenv.Eventually(t, "a sync of each block", func(ctx context.Context) error {
				if got, err := h.Syncs(ctx); got != want {
					return errors.Join(err, fmt.Errorf("%s: %d syncs, want %d", folder, got, want))
				}
				return nil
			})
		}
	})

	for _, folder := range []string{striped, zone} {
		t.Run(folder[1:], func(t *testing.T) {
			blobtest.Run(t, func(t *testing.T) blob.Store { return open(t, in(t, folder)) })

			// The refusal names a URL that works.
			_, err := hdfs.Open(t.Context(), hdfs.Options{URL: "hdfs://tester@" + h.Address + folder + "/refused", ConfDir: h.ConfDir})
			wantError(t, err, errors.ErrUnsupported, "use webhdfs://tester@")
			_, advised, _ := strings.Cut(err.Error(), ": use ")
			roundTrip(t, open(t, Options{URL: advised, MustExist: true}), "file", []byte("x"))
		})
	}

	t.Run("foreign names and renames", func(t *testing.T) {
		opts := in(t, zone)
		opts.ReadAnyName, opts.URL = true, opts.URL+"/a b+c"
		s := open(t, opts)
		roundTrip(t, s, "a", []byte("a"))
		roundTrip(t, s, "folder/b", []byte("b"))
		wantError(t, s.Rename(t.Context(), "a", "folder"), fs.ErrExist, "")
		wantError(t, s.Rename(t.Context(), "a", "folder/b"), fs.ErrExist, "")
		wantError(t, s.Rename(t.Context(), "missing", "c"), fs.ErrNotExist, "")
		const foreign = "my rows;x=1 é+%41&.csv"
		testenv.Must(t, s.rename(t.Context(), "a", foreign, 0))
		testenv.Must(t, blobtest.Verify(t.Context(), s, foreign, []byte("a")))
		testenv.Must(t, s.Destroy(t.Context()))
		_, err := s.Create(t.Context(), "c", blob.Bytes(nil))
		wantError(t, err, fs.ErrNotExist, "")
	})

	t.Run("other users and quotas", func(t *testing.T) {
		opts, large := in(t, striped), blob.Bytes(make([]byte, 30<<20))
		owner := open(t, opts)
		opts.User = hadoop.OSUser()
		superuser := open(t, opts)
		roundTrip(t, superuser, "a/b/file", []byte("x"))
		roundTrip(t, owner, "a/b/other", []byte("y"))
		testenv.Must(t, owner.Remove(t.Context(), "a/b/file"))

		opts.User = "stranger"
		_, err := open(t, opts).Create(t.Context(), "file", large)
		wantError(t, err, fs.ErrPermission, "user=stranger")

		testenv.Must(t, superuser.cluster.call(t.Context(), http.MethodPut, "SETQUOTA", owner.root, url.Values{"storagespacequota": {"1"}}, nil))
		_, err = owner.Create(t.Context(), "file", large)
		wantError(t, err, blob.ErrFull, "quota")
		testenv.Eventually(t, "no temporary file", func(ctx context.Context) error {
			if left, err := owner.Temporaries(ctx); len(left) > 0 || err != nil {
				return fmt.Errorf("%v, %v", left, err)
			}
			return nil
		})
	})

	t.Run("the HTTP port under hdfs://", func(t *testing.T) {
		_, err := hdfs.Open(t.Context(), hdfs.Options{URL: strings.TrimPrefix(h.WebURL(), "web") + "/b", User: "tester", RetryFor: time.Millisecond})
		wantError(t, err, blob.ErrUnavailable, "use webhdfs://")
	})

	t.Run("sticky folder", func(t *testing.T) {
		for _, scheme := range []string{h.WebURL(), "hdfs://" + h.Address} {
			root := "/sticky-" + scheme[:3]
			as := func(user string) (s blob.Store) {
				if scheme == h.WebURL() {
					return open(t, Options{URL: scheme + root, User: user})
				}
				s, err := hdfs.Open(t.Context(), hdfs.Options{URL: scheme + root, User: user})
				testenv.Must(t, err)
				t.Cleanup(func() { s.Close() })
				return s
			}
			admin := open(t, Options{URL: h.WebURL() + root, User: hadoop.OSUser()})
			testenv.Must(t, admin.cluster.call(t.Context(), http.MethodPut, "SETPERMISSION", root, url.Values{"permission": {"1777"}}, nil))
			testenv.Must(t, open(t, Options{URL: h.WebURL() + root, User: "stranger"}).mkdirs(t.Context(), admin.path(temporaryFolder), 0o777))
			roundTrip(t, as("tester"), dirowner.FirstFile, nil)
			roundTrip(t, as(hadoop.OSUser()), "a/b/file", nil)
			for _, dir := range []string{"a", "a/b"} {
				if e, err := admin.entry(t.Context(), dir); e.Owner != "tester" || e.Mode != dirowner.Private {
					t.Errorf("%s: %s belongs to %s, with %o: %v", scheme, dir, e.Owner, e.Mode, err)
				}
			}
		}
	})

	t.Run("damage", func(t *testing.T) {
		s, data := open(t, in(t, striped)), blobtest.Pattern(77, 5<<20)
		roundTrip(t, s, "file", data)
		damage := func(at int) {
			part := data[at : at+100]
			files := blocksWith(t, h, part)
			if len(files) != 1 {
				t.Fatalf("the bytes at %d are in %q", at, files)
			}
			block, err := os.ReadFile(files[0])
			testenv.Must(t, err)
			block[bytes.Index(block, part)]++
			testenv.Must(t, os.WriteFile(files[0], block, 0o644))
		}
		damage(2<<20 + 7) // in both data blocks of the second stripe: one more than the parity repairs
		damage(3<<20 + 7)
		r, err := s.Open(t.Context(), "file", 0, -1)
		testenv.Must(t, err)
		defer r.Close()
		got, err := io.ReadAll(r)
		if wantError(t, err, blob.ErrCorrupt, ""); !bytes.HasPrefix(data, got) {
			t.Error("other bytes were read")
		}
	})

	t.Run("dead DataNode", func(t *testing.T) {
		s, data := open(t, in(t, striped)), blobtest.Pattern(78, 3<<20)
		roundTrip(t, s, "before", data)
		testenv.Must(t, h.DataNodes[0].Kill())
		testenv.Must(t, blobtest.Verify(t.Context(), s, "before", data))
		roundTrip(t, s, "after", data)
	})
}

func TestKerberosTLSAndFailover(t *testing.T) {
	kdc := services.RunKDC(t)
	h := services.RunHDFS(t, services.HDFSOptions{KDC: kdc, TLS: true, HA: true})
	login := hadoop.Kerberos{Principal: services.NameNodePrincipal + "@" + services.Realm, Keytab: kdc.Keytab, Config: kdc.Config}
	opts := Options{URL: h.WebURL() + "/backups", CAFile: h.CAFile, Kerberos: login, ConfDir: h.ConfDir}
	s, data := open(t, opts), blobtest.Pattern(1, 1<<20)
	roundTrip(t, s, "first", data)

	// Stores share one token, and replace it if it is refused.
	used := s.cluster.token.current.Load()
	roundTrip(t, open(t, opts), "second", data)
	if s.cluster.token.current.Load() != used {
		t.Error("another token was fetched")
	}
	testenv.Must(t, s.cluster.call(t.Context(), http.MethodPut, "CANCELDELEGATIONTOKEN", "/", url.Values{"token": {used.URLString}}, nil))
	used.fetched = used.fetched.Add(-tokenSpreads)
	roundTrip(t, s, "third", data)

	for _, c := range []struct {
		change func(*Options)
		kind   error
		text   string
	}{
		{func(o *Options) { o.CAFile = "" }, fs.ErrPermission, "hdfs.ca_file"},
		{func(o *Options) { o.Kerberos, o.ConfDir = hadoop.Kerberos{}, "" }, fs.ErrPermission, "requires Kerberos"},
		{func(o *Options) { o.Kerberos.Keytab += ".missing" }, blob.ErrUnavailable, "read the keytab"},
		{func(o *Options) { o.URL = "webhdfs://ns/backups" }, errors.ErrUnsupported, "use swebhdfs://"},
	} {
		wrong := opts
		c.change(&wrong)
		_, err := Open(t.Context(), wrong)
		if wantError(t, err, c.kind, c.text); errors.Is(err, fs.ErrNotExist) {
			t.Errorf("%v passes for a missing folder", err)
		}
	}

	// The first NameNode, which both clients have used last, becomes an observer that lags by minutes.
	native, err := hdfs.Open(t.Context(), hdfs.Options{URL: "hdfs://ns/backups", ConfDir: h.ConfDir, Kerberos: hdfs.Kerberos(login), Shared: true})
	testenv.Must(t, err)
	defer native.Close()
	testenv.Must(t, h.Transition(t.Context(), 0, "Standby"))
	testenv.Must(t, h.Transition(t.Context(), 1, "Active"))
	testenv.Must(t, h.Transition(t.Context(), 0, "Observer"))
	roundTrip(t, native, "fourth", data)
	fresh, err := hdfs.Open(t.Context(), hdfs.Options{URL: native.String(), ConfDir: h.ConfDir, Kerberos: hdfs.Kerberos(login)})
	testenv.Must(t, err)
	defer fresh.Close()
	opts.URL = "swebhdfs://ns/backups"
	for _, files := range []blob.Store{s, open(t, opts), native, fresh} {
		var names []string
		for info, err := range files.List(t.Context(), "") {
			testenv.Must(t, err)
			names = append(names, info.Name)
		}
		if !slices.Equal(names, []string{"first", "fourth", "second", "third"}) {
			t.Errorf("%s lists %q", files, names)
		}
	}
	roundTrip(t, s, "fifth", data)
}
