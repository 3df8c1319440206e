//go:build release

package s3

import (
	"bytes"
	"errors"
	"fmt"
	"io"
	"io/fs"
	"runtime"
	"slices"
	"strings"
	"sync"
	"testing"

	sdk "github.com/aws/aws-sdk-go-v2/service/s3"
	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/deploy/dev/services"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

var large = blobtest.Pattern(1, firstPartBytes+1000)

func TestConformance(t *testing.T) {
	blobtest.RunFlat(t, func(t *testing.T) blob.Store { return openAt(t, options(), newFolder()) })
}

func TestSizesAroundAPart(t *testing.T) {
	s := openAt(t, options(), newFolder())
	for _, n := range []int{firstPartBytes - 1, firstPartBytes, firstPartBytes + 1, 2 * firstPartBytes} {
		name, data := fmt.Sprint(n), blobtest.Pattern(uint64(n), n)
		create(t, s, name, data)
		testenv.Must(t, blobtest.Verify(t.Context(), s, name, data))
	}
}

func TestOneOfRacingUploadsWins(t *testing.T) {
	s := openAt(t, options(), newFolder())
	errs := make([]error, 4)
	var all sync.WaitGroup
	for i := range errs {
		all.Go(func() { _, errs[i] = s.Create(t.Context(), "a", blob.Bytes(large[i:])) })
	}
	all.Wait()
	winner := slices.Index(errs, nil)
	for i, err := range errs {
		if i != winner {
			wantError(t, err, fs.ErrExist)
		}
	}
	testenv.Must(t, blobtest.Verify(t.Context(), s, "a", large[winner:]))
	testenv.Must(t, s.Close())
	if left, err := openAt(t, options(), s.String()).Temporaries(t.Context()); err != nil || len(left) > 0 {
		t.Errorf("the losers left %v, %v", left, err)
	}
}

type zeros struct{}

func (zeros) Read(p []byte) (int, error) { clear(p); return len(p), nil }

func TestALargeObjectIsNotBuffered(t *testing.T) {
	const size = 16 * firstPartBytes
	s := openAt(t, options(), newFolder())
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	_, err := s.Create(t.Context(), "a", func() (io.ReadCloser, error) { return io.NopCloser(io.LimitReader(zeros{}, size)), nil })
	testenv.Must(t, err)
	r, err := s.Open(t.Context(), "a", 0, -1)
	testenv.Must(t, err)
	defer r.Close()
	n, err := io.Copy(io.Discard, r)
	if runtime.ReadMemStats(&after); err != nil || n != size || after.TotalAlloc-before.TotalAlloc > size/4 {
		t.Errorf("read %d bytes, allocated %d: %v", n, after.TotalAlloc-before.TotalAlloc, err)
	}
}

func TestAListingOfSeveralPages(t *testing.T) {
	s := openAt(t, options(), newFolder())
	var want []string
	var g errgroup.Group
	g.SetLimit(8)
	for i := range pageKeys + 100 {
		name := fmt.Sprintf("%d/%04d", i/400, i)
		want = append(want, name)
		g.Go(func() error { _, err := s.Create(t.Context(), name, blob.Bytes(nil)); return err })
	}
	testenv.Must(t, g.Wait())
	if got, err := list(t.Context(), s); err != nil || !slices.Equal(got, want) {
		t.Errorf("listed %d of %d: %v", len(got), len(want), err)
	}
}

func TestAFolderExistsWhileItHasObjects(t *testing.T) {
	url, client := newFolder(), NewClient(options())
	sibling := openAt(t, options(), url+"2")
	create(t, sibling, "a", nil)
	_, err := client.Open(t.Context(), url, Existing, nil)
	wantError(t, err, fs.ErrNotExist, url)

	s := openAt(t, options(), url)
	create(t, s, "a/b", nil)
	existing, err := client.Open(t.Context(), url+"/", Existing, nil)
	testenv.Must(t, err)
	testenv.Must(t, errors.Join(existing.Destroy(t.Context()), existing.Close()))
	_, err = client.Open(t.Context(), url, Existing, nil)
	wantError(t, err, ErrEmpty)
	testenv.Must(t, blobtest.Verify(t.Context(), sibling, "a", nil))
}

func TestFilesOfOtherTools(t *testing.T) {
	f, err := parseURL(newFolder(), Make)
	testenv.Must(t, err)
	const name = "day=12%3A00/my rows+é.csv"
	for key, content := range map[string]string{name: "a,b", "empty/": "", "old_$folder$": "", ".hidden/x": "x"} {
		_, err := minio.Client().PutObject(t.Context(), &sdk.PutObjectInput{Bucket: &f.bucket, Key: new(f.prefix + key), Body: strings.NewReader(content)})
		testenv.Must(t, err)
	}
	for url, want := range map[string]string{f.String(): name, Scheme + f.bucket: f.prefix + name} {
		s, err := NewClient(options()).Open(t.Context(), url, Foreign, nil)
		testenv.Must(t, err)
		defer s.Close()
		testenv.Must(t, blobtest.Verify(t.Context(), s, want, []byte("a,b")))
	}
	if got, err := list(t.Context(), openAt(t, options(), f.String())); err != nil || !slices.Equal(got, []string{name}) {
		t.Errorf("listed %q, %v", got, err)
	}
}

func TestAKeyThatIsTooLong(t *testing.T) {
	name := strings.Repeat(strings.Repeat("n", 199)+"/", 5) + "n"
	_, err := openAt(t, options(), newFolder()).Create(t.Context(), name, blob.Bytes(nil))
	wantError(t, err, fs.ErrInvalid, "1024")
}

func TestAbandonedUploadsAreListedAndAborted(t *testing.T) {
	s := openAt(t, options(), newFolder())
	sibling := openAt(t, options(), s.String()+"2")
	for _, folder := range []*Store{s, sibling} {
		_, err := minio.Client().CreateMultipartUpload(t.Context(), &sdk.CreateMultipartUploadInput{Bucket: &s.bucket, Key: folder.key("a/b")})
		testenv.Must(t, err)
	}
	all, err := s.Temporaries(t.Context())
	if err != nil || len(all) != 1 || !strings.HasPrefix(all[0].Name, "a/b?") {
		t.Fatalf("got %v, %v", all, err)
	}
	for range 2 {
		testenv.Must(t, s.RemoveTemporary(t.Context(), all[0].Name))
	}
	for folder, want := range map[*Store]int{s: 0, sibling: 1} {
		if left, err := folder.Temporaries(t.Context()); err != nil || len(left) != want {
			t.Errorf("%s has %v, %v", folder, left, err)
		}
	}
}

type hook func()

func (h hook) Read([]byte) (int, error) { h(); return 0, io.EOF }

// Encrypted content differs on each call, so no part of the first attempt may be kept.
func TestAnAbortedUploadStartsAgain(t *testing.T) {
	s := openAt(t, options(), newFolder())
	second, calls := blobtest.Pattern(2, len(large)), 0
	abortAll := func() {
		all, err := s.Temporaries(t.Context())
		for _, upload := range all {
			err = errors.Join(err, s.RemoveTemporary(t.Context(), upload.Name))
		}
		testenv.Must(t, err)
	}
	_, err := s.Create(t.Context(), "a", func() (io.ReadCloser, error) {
		if calls++; calls > 1 {
			return blob.Bytes(second)()
		}
		return io.NopCloser(io.MultiReader(bytes.NewReader(large), hook(abortAll))), nil
	})
	testenv.Must(t, errors.Join(err, blobtest.Verify(t.Context(), s, "a", second)))
}

func TestServerSideEncryption(t *testing.T) {
	for encryption, key := range map[string]string{"AES256": "", "aws:kms": "pegasus"} {
		opts := options()
		opts.Encryption, opts.KMSKey = encryption, key
		s := openAt(t, opts, newFolder())
		for name, data := range map[string][]byte{"small": []byte("x"), "large": large} {
			create(t, s, name, data)
			testenv.Must(t, blobtest.Verify(t.Context(), s, name, data))
			out, err := minio.Client().HeadObject(t.Context(), &sdk.HeadObjectInput{Bucket: new(services.S3Bucket), Key: s.key(name)})
			if err != nil || string(out.ServerSideEncryption) != encryption {
				t.Errorf("%s with %s: %+v, %v", name, encryption, out, err)
			}
		}
	}
}
