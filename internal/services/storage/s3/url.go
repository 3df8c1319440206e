package s3

import (
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// Scheme begins every URL of this package.
const Scheme = "s3://"

// asOfMark and a time make a read-only view of the folder before them, as it was then. It is below the
// folder, so the allow-list covers it.
const asOfMark = "/.as-of/"

// maxKeyBytes is S3's limit, which includes the prefix.
const maxKeyBytes = 1024

// bucketName also admits the capitals and underscores of old buckets and other servers.
var bucketName = regexp.MustCompile(`^[A-Za-z0-9][A-Za-z0-9._-]{1,253}[A-Za-z0-9]$`)

// folder is a parsed URL.
type folder struct {
	name   string    // of the bucket, in URLs
	bucket string    // at the server
	prefix string    // empty, or ends with a slash
	asOf   time.Time // of a view; zero for the folder as it is
}

// CheckURL says whether Open accepts the URL of a folder.
func CheckURL(url string) error {
	_, err := parseURL(url, Make)
	return err
}

// IsView reports whether a URL names a folder as of a time.
func IsView(url string) bool {
	return strings.HasPrefix(url, Scheme) && strings.Contains(url+"/", asOfMark)
}

// WithoutView returns the folder of a view, and any other URL as it is.
func WithoutView(url string) string {
	if IsView(url) {
		url, _, _ = strings.Cut(url, asOfMark)
	}
	return url
}

func parseURL(url string, mode Mode) (folder, error) {
	if err := blob.CheckURL(url); err != nil {
		return folder{}, err
	}
	rest, ok := strings.CutPrefix(url, Scheme)
	bucket, prefix, _ := strings.Cut(rest, "/")
	prefix, when, isView := strings.Cut(path.Clean("/"+prefix)+"/", asOfMark)
	prefix = strings.Trim(prefix, "/")
	asOf, badTime := time.Parse(time.RFC3339, strings.TrimSuffix(when, "/"))
	switch {
	case !ok || !bucketName.MatchString(bucket):
		return folder{}, fmt.Errorf("storage URL %q names no valid bucket: use s3://BUCKET/PATH", url)
	case strings.HasSuffix(bucket, "--x-s3"):
		return folder{}, fmt.Errorf("storage URL %q: directory buckets list their objects in no order: use a general purpose bucket", url)
	case isView && (badTime != nil || asOf.IsZero()):
		return folder{}, fmt.Errorf("storage URL %q: end it with a time and its zone, such as %s2026-12-01T10:15:00Z", url, asOfMark)
	case mode == Foreign:
	case prefix == "": // gc would abort the uploads of the bucket's other users
		return folder{}, fmt.Errorf("storage URL %q: name a folder in the bucket, such as %s%s/pegasus", url, Scheme, bucket)
	case strings.ContainsAny(prefix, `:#%\`): // the allow-list would read them differently
		return folder{}, fmt.Errorf(`storage URL %q: the path must not contain any of : ? # %% \`, url)
	}
	if prefix != "" {
		prefix += "/"
	}
	return folder{bucket, bucket, prefix, asOf}, nil
}

func (f folder) String() string {
	url := strings.TrimSuffix(Scheme+f.name+"/"+f.prefix, "/")
	if f.asOf.IsZero() || f.asOf.Equal(endOfTime) {
		return url
	}
	return url + asOfMark + f.asOf.Format(time.RFC3339Nano)
}

// checkLength says whether a name fits into a key.
func (f folder) checkLength(name string) error {
	if n := len(f.prefix) + len(name); n > maxKeyBytes {
		return fmt.Errorf("%w: its key has %d bytes, and S3 allows %d: choose a shorter path", fs.ErrInvalid, n, maxKeyBytes)
	}
	return nil
}
