//go:build release

package s3_test

import (
	"bytes"
	"errors"
	"fmt"
	"net/http/httptest"
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/aws/aws-sdk-go-v2/service/s3"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/blobtest"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/s3proxy"
)

func viewOfNow(folder string) string {
	return folder + "/.as-of/" + time.Now().UTC().Format(time.RFC3339Nano)
}

func namesIn(t *testing.T, files blob.Store) (names []string, _ error) {
	for info, err := range files.List(t.Context(), "") {
		if err != nil {
			return nil, err
		}
		names = append(names, info.Name)
	}
	return names, nil
}

func TestWhichDeletedFilesAViewHas(t *testing.T) {
	s, ctx := newVault(t), t.Context()
	proxy := s3proxy.Start(t, s.Endpoint)
	storage := remote.New(config.HDFS{}, config.S3{Endpoint: proxy.URL, CredentialsFile: s.keys})
	files, err := storage.Open(ctx, vaultFolder, nil)
	testenv.Must(t, err)
	defer files.Close()
	create := func(until time.Time, names ...string) {
		for _, name := range names {
			_, err := files.Create(blob.WithLock(ctx, until), name, blob.Bytes([]byte(name)))
			testenv.Must(t, err)
		}
	}
	segment := func(from, to, node int) string {
		return fmt.Sprintf("archive/1/20261201/20261201T10000%d.000000Z_20261201T10000%d.000000Z-n%d-0123456789abcdef.log", to, from, node)
	}
	source, merged, lost := segment(2, 3, 1), segment(1, 4, 0), segment(5, 6, 1)
	soon, late := time.Now().Add(2*time.Second), time.Now().Add(time.Hour).Truncate(time.Second)
	create(soon, "backups/expired")
	create(late, source, lost, "root.json", "backups/locked", "kept/a", "pins/a", "damaged/a")
	create(time.Time{}, "backups/unlocked", "objects/a")
	stored := time.Now()
	testenv.Await(t, "the lock's end", func() bool { return time.Since(soon) > time.Second && time.Since(stored) > time.Second })
	create(late, merged)
	all, err := namesIn(t, files)
	testenv.Must(t, err)
	for _, name := range all {
		testenv.Must(t, files.Remove(ctx, name))
	}
	create(late, "backups/overwritten")
	_, err = s.Client().PutObject(ctx, &s3.PutObjectInput{Bucket: new(vault), Key: new("east/backups/overwritten"), Body: strings.NewReader("x")})
	testenv.Must(t, err)

	view, err := storage.OpenExisting(ctx, viewOfNow(vaultFolder), nil)
	testenv.Must(t, err)
	defer view.Close()
	want := []string{merged, lost, "backups/locked", "backups/overwritten", "kept/a", "objects/a", "root.json"}
	if got, err := namesIn(t, view); !slices.Equal(got, want) {
		t.Errorf("the view lists %q, %v", got, err)
	}
	for _, name := range append(all, "backups/overwritten") {
		if err := blobtest.Verify(ctx, view, name, []byte(name)); (err == nil) != slices.Contains(want, name) && name != source {
			t.Errorf("%s: %v", name, err)
		}
	}
	var hidden []string
	var until time.Time
	err = storage.ReadHidden(ctx, vaultFolder, func(files blob.Store, end time.Time) (err error) {
		hidden, err = namesIn(t, files)
		until = end
		return err
	})
	if err != nil || !slices.Equal(hidden, want[:5]) || !until.Equal(late) {
		t.Errorf("%q are hidden and locked until %v: %v", hidden, until, err)
	}

	proxy.Set(func(s3proxy.Request) s3proxy.Fault {
		return s3proxy.Edit(func(answer *httptest.ResponseRecorder) {
			answer.Header().Del("Content-Length")
			answer.Header().Set("X-Amz-Storage-Class", "GLACIER")
			answer.Body = bytes.NewBuffer(bytes.ReplaceAll(answer.Body.Bytes(), []byte("STANDARD"), []byte("GLACIER")))
		})
	})
	if _, err := namesIn(t, view); !errors.Is(err, errors.ErrUnsupported) || !strings.Contains(err.Error(), "backups/overwritten") {
		t.Errorf("with archived versions: %v", err)
	}
}

func TestNothingIsHiddenInAPlainBucket(t *testing.T) {
	s := newStorage(t, false)
	for name, keys := range map[string]string{"/limited": s.keys, "/owner": s.CredentialsFile} {
		storage := remote.New(config.HDFS{}, config.S3{Endpoint: s.endpoint, CredentialsFile: keys})
		files, err := storage.Open(t.Context(), root+name, nil)
		testenv.Must(t, err)
		_, err = files.Create(t.Context(), "root.json", blob.Bytes(nil))
		testenv.Must(t, errors.Join(err, files.Close(), storage.ReadHidden(t.Context(), root+name, nil)))
	}
}
