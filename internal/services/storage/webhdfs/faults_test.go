package webhdfs

import (
	"bytes"
	"context"
	"encoding/json"
	"encoding/pem"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"go.uber.org/goleak"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/tcpproxy"
)

func TestMain(m *testing.M) { goleak.VerifyTestMain(m) }

const secret = "HAAEcm9vdARyb290AIoBWfake"

// fake is a NameNode and its DataNode, with the flat folder /b, for faults that real ones do not have on request.
type fake struct {
	*httptest.Server
	conns atomic.Int64

	mu    sync.Mutex // guards what follows, and is held during a request
	files map[string][]byte
	ids   map[string]int
	// fault gets the requests of an operation, whose name ends in "2" at the DataNode. serve is the usual answer.
	op    string
	fault func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc)
}

func newFake(t *testing.T) (*fake, Options) {
	f := &fake{files: map[string][]byte{}, ids: map[string]int{}}
	f.Server = httptest.NewUnstartedServer(f)
	f.Config.ConnState = func(_ net.Conn, state http.ConnState) {
		if state == http.StateNew {
			f.conns.Add(1)
		}
	}
	f.StartTLS()
	t.Cleanup(f.Close)
	ca := filepath.Join(t.TempDir(), "ca.pem")
	testenv.Must(t, os.WriteFile(ca, pem.EncodeToMemory(&pem.Block{Type: "CERTIFICATE", Bytes: f.Certificate().Raw}), 0o600))
	return f, Options{
		URL: "swebhdfs://" + f.Listener.Addr().String() + "/b", CAFile: ca, RetryFor: time.Nanosecond,
		Kerberos: hadoop.Kerberos{CredentialCache: t.Name()}, // never read, as the fake asks for no ticket
	}
}

func (f *fake) on(op string, fault func(http.ResponseWriter, *http.Request, http.HandlerFunc)) {
	f.mu.Lock()
	defer f.mu.Unlock()
	f.op, f.fault = op, fault
}

func opOf(r *http.Request) string {
	if r.URL.Query().Has("namenoderpcaddress") {
		return r.URL.Query().Get("op") + "2"
	}
	return r.URL.Query().Get("op")
}

func (f *fake) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.fault != nil && opOf(r) == f.op {
		f.fault(w, r, f.serve)
	} else {
		f.serve(w, r)
	}
}

func throw(w http.ResponseWriter, class, message string) {
	w.WriteHeader(http.StatusForbidden)
	_ = json.NewEncoder(w).Encode(map[string]any{"RemoteException": map[string]string{"exception": class, "message": message}})
}

func redirectTo(w http.ResponseWriter, location string) {
	w.Header().Set("Location", location)
	w.WriteHeader(http.StatusTemporaryRedirect)
}

func (f *fake) serve(w http.ResponseWriter, r *http.Request) {
	name, query := strings.TrimPrefix(r.URL.Path, apiPrefix), r.URL.Query()
	data, exists := f.files[name]
	switch op, to := opOf(r), query.Get("destination"); {
	case r.URL.Path == "/isActive":
	case op == "GETDELEGATIONTOKEN":
		fmt.Fprintf(w, `{"Token":{"urlString":%q}}`, secret)
	case op == "GETFILESTATUS" && (name == "/b" || name == "/b/.tmp"):
		fmt.Fprint(w, `{"FileStatus":{"type":"DIRECTORY"}}`)
	case op == "CREATE" || op == "OPEN" && exists:
		redirectTo(w, f.URL+r.RequestURI+"&namenoderpcaddress=nn")
	case op == "CREATE2":
		f.files[name], _ = io.ReadAll(r.Body)
		f.ids[name] = len(f.ids) + 1
		w.WriteHeader(http.StatusCreated)
	case op == "LISTSTATUS_BATCH":
		throw(w, "UnsupportedOperationException", op)
	case op == "DELETE":
		delete(f.files, name)
	case !exists:
		throw(w, "FileNotFoundException", name)
	case op == "GETFILESTATUS":
		fmt.Fprintf(w, `{"FileStatus":{"type":"FILE","length":%d,"fileId":%d}}`, len(data), f.ids[name])
	case op == "OPEN2":
		offset, _ := strconv.Atoi(query.Get("offset"))
		length, _ := strconv.Atoi(query.Get("length"))
		w.Header().Set("Content-Length", query.Get("length"))
		_, _ = w.Write(data[offset : offset+length])
	case op == "RENAME" && f.files[to] != nil:
		throw(w, "FileAlreadyExistsException", to)
	case op == "RENAME":
		f.files[to], f.ids[to] = data, f.ids[name]
		delete(f.files, name)
	default:
		throw(w, "IllegalArgumentException", op)
	}
}

// Whatever a server answers to a write: nothing gets the name, the error has the right kind, and it has no token.
func TestFailedWrites(t *testing.T) {
	type handler = func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc)
	redirect := func(change func(string) string) handler {
		return func(w http.ResponseWriter, r *http.Request, _ http.HandlerFunc) {
			redirectTo(w, change("https://"+r.Host+r.RequestURI+"&namenoderpcaddress=nn"))
		}
	}
	without := func(old, replacement string) handler {
		return redirect(func(to string) string { return strings.Replace(to, old, replacement, 1) })
	}
	storing := func(other string) handler {
		return func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
			_, _ = io.Copy(io.Discard, r.Body)
			r.Body = io.NopCloser(strings.NewReader(other))
			serve(w, r)
		}
	}
	quoting := func(w http.ResponseWriter, r *http.Request, _ http.HandlerFunc) {
		throw(w, "IOException", r.RequestURI+" has "+r.URL.Query().Get(tokenParameter))
	}
	page := func(w http.ResponseWriter, r *http.Request, _ http.HandlerFunc) {
		http.Error(w, r.RequestURI, http.StatusNotFound)
	}
	garbage := func(w http.ResponseWriter, r *http.Request, _ http.HandlerFunc) {
		_, _ = io.Copy(io.Discard, r.Body)
		if conn, _, err := http.NewResponseController(w).Hijack(); err == nil {
			fmt.Fprint(conn, r.RequestURI, "\r\n\r\n")
			conn.Close()
		}
	}
	for name, c := range map[string]struct {
		op    string
		fault handler
		want  error
	}{
		"redirect to HTTP":         {"CREATE", without("https:", "http:"), errors.ErrUnsupported},
		"read redirected to HTTP":  {"OPEN", without("https:", "http:"), errors.ErrUnsupported},
		"no sync":                  {"CREATE", without("SYNC_BLOCK", ""), errors.ErrUnsupported},
		"a gateway":                {"CREATE", without("namenoderpcaddress=nn", "data=true"), errors.ErrUnsupported},
		"malformed redirect":       {"CREATE", without("https://", "https://%"), blob.ErrUnavailable},
		"shorter file":             {"CREATE2", storing("con"), blob.ErrCorrupt},
		"other bytes":              {"CREATE2", storing("contend"), blob.ErrCorrupt},
		"NameNode quotes":          {"CREATE", quoting, blob.ErrUnavailable},
		"DataNode quotes":          {"OPEN2", quoting, blob.ErrUnavailable},
		"error page":               {"CREATE", page, blob.ErrUnavailable},
		"error page for a look-up": {"GETFILESTATUS", page, blob.ErrUnavailable},
		"NameNode speaks no HTTP":  {"CREATE", garbage, blob.ErrUnavailable},
		"DataNode speaks no HTTP":  {"CREATE2", garbage, blob.ErrUnavailable},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			f, opts := newFake(t)
			s := open(t, opts)
			f.on(c.op, c.fault)
			var told []error
			_, err := s.Create(blob.OnRetry(t.Context(), func(err error) { told = append(told, err) }), "file", blob.Bytes([]byte("content")))
			if !errors.Is(err, c.want) || errors.Is(err, fs.ErrNotExist) || strings.Contains(fmt.Sprint(err, told), secret) {
				t.Errorf("got %v after %v, want %v", err, told, c.want)
			}
			testenv.Must(t, s.Close())
			if f.on("", nil); len(f.files) > 0 {
				t.Errorf("left behind: %q", f.files)
			}
		})
	}
}

// Each operation has its effect once, if a reply is lost.
func TestLostReplies(t *testing.T) {
	for _, op := range []string{"GETDELEGATIONTOKEN", "CREATE2", "OPEN2", "RENAME", "DELETE"} {
		f, opts := newFake(t)
		s, lost := open(t, opts), false
		f.on(op, func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
			if lost {
				serve(w, r)
				return
			}
			lost = true
			serve(httptest.NewRecorder(), r)
			panic(http.ErrAbortHandler)
		})
		roundTrip(t, s, "file", []byte("content"))
		testenv.Must(t, errors.Join(s.Remove(t.Context(), "file"), s.Close()))
		if f.on("", nil); !lost || len(f.files) > 0 {
			t.Errorf("%s: lost %v, left behind %q", op, lost, f.files)
		}
	}
}

func TestReadGoesOnWhereItStopped(t *testing.T) {
	f, opts := newFake(t)
	s, data := open(t, opts), blobtest.Pattern(1, 3500)
	roundTrip(t, s, "file", data)
	f.on("OPEN2", func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		whole := httptest.NewRecorder()
		serve(whole, r)
		w.Header().Set("Content-Length", whole.Header().Get("Content-Length"))
		_, _ = w.Write(whole.Body.Next(1000))
	})
	testenv.Must(t, blobtest.Verify(t.Context(), s, "file", data))

	r, err := s.Open(t.Context(), "file", 0, -1)
	testenv.Must(t, err)
	defer r.Close()
	f.mu.Lock()
	f.files["/b/file"], f.ids["/b/file"] = make([]byte, len(data)), 99
	f.mu.Unlock()
	got, err := io.ReadAll(r)
	if wantError(t, err, fs.ErrNotExist, "replaced"); !bytes.HasPrefix(data, got) {
		t.Error("bytes of the other file were read")
	}
}

// A router lists a folder at once. An answer without a listing is no empty folder.
func TestListWithoutPages(t *testing.T) {
	f, opts := newFake(t)
	s := open(t, opts)
	for answer, want := range map[string]error{`{"FileStatuses":{"FileStatus":[{"pathSuffix":"a","type":"FILE"}]}}`: nil, "{}": errNotWebHDFS} {
		f.on("LISTSTATUS", func(w http.ResponseWriter, _ *http.Request, _ http.HandlerFunc) { fmt.Fprint(w, answer) })
		entries, more, err := s.page(t.Context(), "", "")
		if !errors.Is(err, want) || more || (len(entries) == 1) != (want == nil) {
			t.Errorf("%s: got %v, %v", answer, entries, err)
		}
	}
}

func TestSilentServersArePassed(t *testing.T) {
	for kind, silent := range tcpproxy.Silent {
		t.Run(kind, func(t *testing.T) {
			t.Parallel()
			f, opts := newFake(t)
			opts.URL, opts.CallTimeout = strings.Replace(opts.URL, "://", "://"+silent(t)+",", 1), time.Hour
			s := open(t, opts)
			roundTrip(t, s, "file", []byte("x"))

			// A call to a silent DataNode ends with its context.
			dataNode := silent(t)
			ctx, cancel := context.WithCancel(t.Context())
			f.on("OPEN", func(w http.ResponseWriter, r *http.Request, _ http.HandlerFunc) {
				redirectTo(w, "https://"+dataNode+r.RequestURI)
				time.AfterFunc(100*time.Millisecond, cancel)
			})
			_, err := s.Open(ctx, "file", 0, -1)
			wantError(t, err, context.Canceled, "")
		})
	}
}

func TestDeadDataNodeIsExcluded(t *testing.T) {
	f, opts := newFake(t)
	dead := httptest.NewServer(nil)
	dead.Close()
	f.on("CREATE", func(w http.ResponseWriter, r *http.Request, serve http.HandlerFunc) {
		if r.URL.Query().Get("excludedatanodes") == "127.0.0.1" {
			serve(w, r)
		} else {
			redirectTo(w, "https://"+dead.Listener.Addr().String()+r.RequestURI+"&namenoderpcaddress=nn")
		}
	})
	roundTrip(t, open(t, opts), "file", []byte("x"))
}

func TestStoresShareAFewConnections(t *testing.T) {
	f, opts := newFake(t)
	open(t, opts)
	var all sync.WaitGroup
	for range 100 {
		all.Go(func() {
			s, err := Open(t.Context(), opts)
			if err != nil {
				t.Error(err)
				return
			}
			s.Close()
		})
	}
	all.Wait()
	if n := f.conns.Load(); n > maxConnections {
		t.Errorf("%d connections for 101 stores", n)
	}
}

func TestBadOptions(t *testing.T) {
	conf := t.TempDir()
	testenv.Must(t, os.WriteFile(filepath.Join(conf, "hdfs-site.xml"),
		[]byte("<configuration><property><name>dfs.encrypt.data.transfer</name><value>true</value></property></configuration>"), 0o600))
	for want, opts := range map[string]Options{
		"names no NameNode":      {URL: "webhdfs:///b"},
		"use swebhdfs://HOST":    {URL: "swebhdfs://127.0.0.1:1"},
		"protects nothing":       {URL: "webhdfs://127.0.0.1:1/b", ConfDir: conf},
		"hdfs.ca_file: open":     {URL: "swebhdfs://127.0.0.1:1/b", CAFile: filepath.Join(conf, "missing")},
		"has no PEM certificate": {URL: "swebhdfs://127.0.0.1:1/b", CAFile: filepath.Join(conf, "hdfs-site.xml")},
		"connection refused":     {URL: "webhdfs://127.0.0.1:1/b"},
	} {
		if _, err := Open(t.Context(), opts); err == nil || !strings.Contains(err.Error(), want) || errors.Is(err, fs.ErrNotExist) {
			t.Errorf("got %v, want %q", err, want)
		}
	}
}
