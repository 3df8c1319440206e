//go:build release

package s3

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

var faults = map[string]s3proxy.Fault{
	"slow down": s3proxy.SlowDown, "conflict": s3proxy.Conflict, "lost answer": s3proxy.LoseAnswer, "cut body": s3proxy.CutBody,
	"expired": s3proxy.Expired, "internal error": s3proxy.Refuse(http.StatusInternalServerError, "InternalError"),
}

// lifeOfAFile uses every operation.
func lifeOfAFile(t *testing.T, s, direct *Store, data []byte) {
	t.Helper()
	create(t, s, "a", data)
	testenv.Must(t, blobtest.Verify(t.Context(), direct, "a", data))
	_, err := s.Create(t.Context(), "a", blob.Bytes(data))
	wantError(t, err, fs.ErrExist)
	testenv.Must(t, blobtest.Verify(t.Context(), s, "a", data))
	if names, err := list(t.Context(), s); err != nil || !slices.Equal(names, []string{"a"}) {
		t.Errorf("listed %q, %v", names, err)
	}
	testenv.Must(t, s.Remove(t.Context(), "a"))
	_, err = direct.Stat(t.Context(), "a")
	wantError(t, err, fs.ErrNotExist)
}

func TestEachFaultInEachOperation(t *testing.T) {
	for _, op := range []s3proxy.Operation{
		s3proxy.Put, s3proxy.Get, s3proxy.Head, s3proxy.List, s3proxy.Delete, s3proxy.Begin, s3proxy.Part, s3proxy.Complete,
	} {
		for name, fault := range faults {
			t.Run(fmt.Sprint(op, " ", name), func(t *testing.T) {
				t.Parallel()
				s, proxy, direct := proxied(t)
				data := large[:1000]
				if op == s3proxy.Begin || op == s3proxy.Part || op == s3proxy.Complete {
					data = large
				}
				proxy.Take()
				proxy.Set(s3proxy.First(op, fault, fault))
				if lifeOfAFile(t, s, direct, data); proxy.Take()[op] == 0 {
					t.Error("the fault was not injected")
				}
			})
		}
	}
}

func TestConformanceUnderFaults(t *testing.T) {
	all := []s3proxy.Fault{s3proxy.SlowDown, s3proxy.Conflict, s3proxy.LoseAnswer, s3proxy.CutBody, s3proxy.Expired}
	blobtest.RunFlat(t, func(t *testing.T) blob.Store {
		s, proxy, _ := proxied(t)
		proxy.Set(func(s3proxy.Request) s3proxy.Fault {
			if n := rand.N(8 * len(all)); n < len(all) {
				return all[n]
			}
			return nil
		})
		return s
	})
}

func TestARefusalThatIsCutIsAskedAgain(t *testing.T) {
	s, proxy, direct := proxied(t)
	proxy.Set(s3proxy.First(s3proxy.Get, s3proxy.CutBody))
	_, err := s.Open(t.Context(), "a", 0, -1)
	wantError(t, err, fs.ErrNotExist)

	proxy.Set(s3proxy.First(s3proxy.Put, func(w http.ResponseWriter, r *http.Request, _ http.Handler) {
		s3proxy.CutBody(w, r, http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { s3proxy.Expired(w, r, nil) }))
	}))
	lifeOfAFile(t, s, direct, large[:1000])
}

func TestASilentServerIsLeft(t *testing.T) {
	for _, op := range []s3proxy.Operation{s3proxy.Put, s3proxy.Get} {
		s, proxy, direct := proxied(t, func(o *Options) { o.CallTimeout = time.Second })
		proxy.Set(s3proxy.First(op, s3proxy.Hang, func(w http.ResponseWriter, r *http.Request, server http.Handler) {
			s3proxy.Edit(func(a *httptest.ResponseRecorder) { a.Body.Truncate(a.Body.Len() / 2) })(w, r, server)
			http.NewResponseController(w).Flush()
			<-t.Context().Done()
		}))
		lifeOfAFile(t, s, direct, large[:1000])
	}
}

func TestAnOutageIsUnavailableAndReported(t *testing.T) {
	s, proxy, _ := proxied(t, impatient)
	proxy.Set(func(s3proxy.Request) s3proxy.Fault { return s3proxy.SlowDown })
	var reported []error
	ctx := blob.OnRetry(t.Context(), func(err error) { reported = append(reported, err) })
	_, err := s.Create(ctx, "a", blob.Bytes(nil))
	wantError(t, err, blob.ErrUnavailable, "SlowDown")
	_, err = list(ctx, s)
	wantError(t, err, blob.ErrUnavailable, "SlowDown")
	_, err = s.Stat(ctx, "a")
	wantError(t, err, blob.ErrUnavailable, "slow down")
	if len(reported) == 0 || slices.Contains(reported, nil) {
		t.Errorf("reported %v", reported)
	}
}

func TestADamagedUploadIsRepeated(t *testing.T) {
	flip := func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		data, _ := io.ReadAll(r.Body)
		data[0] ^= 1
		r.Body = io.NopCloser(bytes.NewReader(data))
		server.ServeHTTP(w, r)
	}
	for op, data := range map[s3proxy.Operation][]byte{s3proxy.Put: large[:1000], s3proxy.Part: large} {
		s, proxy, direct := proxied(t)
		proxy.Set(s3proxy.First(op, flip))
		lifeOfAFile(t, s, direct, data)
	}
}

// between runs a step of another process after the server has done a request whose answer is lost.
func between(step func()) s3proxy.Fault {
	return func(w http.ResponseWriter, r *http.Request, server http.Handler) {
		defer step()
		s3proxy.LoseAnswer(w, r, server)
	}
}

func replace(ctx context.Context, t *testing.T, s *Store, data []byte) {
	if err := s.Remove(ctx, "a"); err != nil && !errors.Is(err, fs.ErrNotExist) {
		t.Error(err)
	}
	if _, err := s.Create(ctx, "a", blob.Bytes(data)); err != nil {
		t.Error(err)
	}
}

func TestARepeatedRemoveSparesASuccessor(t *testing.T) {
	s, proxy, direct := proxied(t)
	create(t, s, "a", []byte("same"))
	proxy.Set(s3proxy.First(s3proxy.Delete, between(func() { replace(t.Context(), t, direct, []byte("same")) })))
	testenv.Must(t, errors.Join(s.Remove(t.Context(), "a"), blobtest.Verify(t.Context(), direct, "a", []byte("same"))))
}

func TestAReaderNeverMixesTwoObjects(t *testing.T) {
	s, proxy, direct := proxied(t)
	create(t, s, "a", large[:1000])
	proxy.Set(s3proxy.First(s3proxy.Get, s3proxy.CutBody))
	r, err := s.Open(t.Context(), "a", 0, -1)
	testenv.Must(t, err)
	defer r.Close()
	replace(t.Context(), t, direct, large[1000:2000])
	_, err = io.ReadAll(r)
	wantError(t, err, fs.ErrNotExist, "replaced")
}

func replaceBy(status int, body string) func(*httptest.ResponseRecorder) {
	return func(a *httptest.ResponseRecorder) {
		a.Code, a.Body = status, bytes.NewBufferString(body)
		a.Header().Del("Content-Length")
	}
}

func TestAServerThatIgnoresConditionsIsRefused(t *testing.T) {
	for op, success := range map[s3proxy.Operation]string{
		s3proxy.Put: "", s3proxy.Complete: `<CompleteMultipartUploadResult><ETag>"1"</ETag></CompleteMultipartUploadResult>`,
	} {
		s, proxy, direct := proxied(t)
		proxy.Set(func(r s3proxy.Request) s3proxy.Fault {
			if r.Operation != op {
				return nil
			}
			return s3proxy.Edit(replaceBy(http.StatusOK, success))
		})
		_, err := s.Create(t.Context(), "a", blob.Bytes(large))
		wantError(t, err, errors.ErrUnsupported, "If-None-Match", string(op))
		if names, err := list(t.Context(), direct); err != nil || len(names) > 0 {
			t.Errorf("it wrote %q, %v", names, err)
		}
	}
}

// S3 sends the status of a completion before it knows the result.
func TestACompletionWithStatus200MayHaveFailed(t *testing.T) {
	for _, body := range []string{"", " ", "<Error><Code>InternalError</Code></Error>"} {
		s, proxy, direct := proxied(t)
		proxy.Set(s3proxy.First(s3proxy.Complete, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { io.WriteString(w, body) }))
		create(t, s, "a", large)
		testenv.Must(t, blobtest.Verify(t.Context(), direct, "a", large))
	}
}

func TestAnAnswerThatIsNoListingIsNoEmptyFolder(t *testing.T) {
	for _, body := range []string{"", "<html><body>Welcome</body></html>", "<ListBucketResult><IsTruncated>true</IsTruncated></ListBucketResult>"} {
		s, proxy, _ := proxied(t, impatient)
		proxy.Set(func(s3proxy.Request) s3proxy.Fault { return s3proxy.Edit(replaceBy(http.StatusOK, body)) })
		if names, err := list(t.Context(), s); err == nil {
			t.Errorf("%q is listed as %q", body, names)
		}
	}
}

func TestAServerThatIgnoresRangesIsRefused(t *testing.T) {
	s, proxy, _ := proxied(t)
	create(t, s, "a", []byte("12345"))
	proxy.Set(s3proxy.First(s3proxy.Get, func(w http.ResponseWriter, _ *http.Request, _ http.Handler) { io.WriteString(w, "12345") }))
	_, err := s.Open(t.Context(), "a", 2, 2)
	wantError(t, err, errors.ErrUnsupported, "range")
}

func TestAnObjectInGlacierIsNotCountedOn(t *testing.T) {
	s, proxy, _ := proxied(t)
	create(t, s, "objects/a", []byte("x"))
	archive := func(restore string) {
		proxy.Set(func(s3proxy.Request) s3proxy.Fault {
			return s3proxy.Edit(func(a *httptest.ResponseRecorder) {
				a.Body = bytes.NewBufferString(strings.ReplaceAll(a.Body.String(), ">STANDARD<", ">GLACIER<"))
				a.Header().Del("Content-Length")
				a.Header().Set("X-Amz-Storage-Class", "GLACIER")
				a.Header().Set("X-Amz-Restore", restore)
			})
		})
	}
	archive(`ongoing-request="true"`)
	_, err := list(t.Context(), s)
	wantError(t, err, errors.ErrUnsupported, "objects/a", "Glacier")
	_, err = s.Stat(t.Context(), "objects/a")
	wantError(t, err, errors.ErrUnsupported, "Glacier")
	archive(`ongoing-request="false", expiry-date="Fri, 21 Dec 2100 00:00:00 GMT"`)
	if names, err := list(t.Context(), s); err != nil || len(names) != 1 {
		t.Errorf("once it is restored: %q, %v", names, err)
	}
}
