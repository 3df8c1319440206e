// Package remote opens remote storage by URL, for commands and nodes: file:///PATH,
// hdfs://HOST:PORT/PATH, viewfs://TABLE/PATH, webhdfs://HOST:PORT/PATH, swebhdfs://HOST:PORT/PATH or s3://BUCKET/PATH.
package remote

import (
	"cmp"
	"context"
	"fmt"
	"log/slog"
	"os"
	"strings"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/core/blob/hdfs"
	"github.com/pegasuskv/pegasus/core/blob/local"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
	"github.com/pegasuskv/pegasus/internal/services/storage/webhdfs"
	"github.com/pegasuskv/pegasus/internal/shared/hadoop"
)

// Storage opens folders with the settings of a node or a command. It is safe for concurrent use. The
// caller closes each store.
type Storage struct {
	hdfs    config.HDFS
	s3      *s3.Client
	buckets map[string]*s3.Client // those with settings of their own, by their names in URLs
}

// New contacts no server.
func New(hdfsKeys config.HDFS, s3Keys config.S3) *Storage {
	s := &Storage{hdfs: hdfsKeys, s3: newS3(s3Keys, ""), buckets: map[string]*s3.Client{}}
	for _, b := range s3Keys.Buckets {
		s.buckets[b.Name] = newS3(b.Settings, cmp.Or(b.Bucket, b.Name))
	}
	return s
}

func (s *Storage) s3For(url string) *s3.Client {
	name, _, _ := strings.Cut(strings.TrimPrefix(url, s3.Scheme), "/")
	return cmp.Or(s.buckets[name], s.s3)
}

func newS3(s3Keys config.S3, bucket string) *s3.Client {
	opts := s3.Options{
		Bucket: bucket, Endpoint: s3Keys.Endpoint, Region: s3Keys.Region, CAFile: s3Keys.CAFile,
		CredentialsFile: s3Keys.CredentialsFile, Profile: s3Keys.Profile, KMSKey: s3Keys.KMSKey,
	}
	if style := s3Keys.AddressingStyle; style == "path" || style == "virtual" {
		opts.PathStyle = new(style == "path")
	}
	if s3Keys.Encryption != "default" {
		opts.Encryption = s3Keys.Encryption
	}
	return s3.NewClient(opts)
}

// Default is New with no key set.
func Default() *Storage { return New(config.HDFS{}, config.S3{}) }

// Open opens a folder, and makes it if it is missing. logger hears of repeated calls, and may be nil.
func (s *Storage) Open(ctx context.Context, url string, logger *slog.Logger) (blob.Store, error) {
	return s.open(ctx, url, s3.Make, logger)
}

// OpenExisting is Open for a folder that must exist.
func (s *Storage) OpenExisting(ctx context.Context, url string, logger *slog.Logger) (blob.Store, error) {
	return s.open(ctx, url, s3.Existing, logger)
}

// OpenForeign is OpenExisting for a folder that other tools wrote, whose files may have any name.
func (s *Storage) OpenForeign(ctx context.Context, url string) (blob.Store, error) {
	return s.open(ctx, url, s3.Foreign, nil)
}

// URLError is the error of opening a URL that Check refuses.
type URLError struct{ error }

func (e URLError) Unwrap() error { return e.error }

func (s *Storage) open(ctx context.Context, url string, mode s3.Mode, logger *slog.Logger) (blob.Store, error) {
	if s3.IsView(url) {
		return s.openView(ctx, url, mode, logger)
	}
	isS3 := strings.HasPrefix(url, s3.Scheme)
	if err := Check(url); err != nil && (!isS3 || mode != s3.Foreign) { // other tools also write where Pegasus does not
		return nil, URLError{err}
	}
	if isS3 {
		return s.s3For(url).Open(ctx, url, mode, logger)
	}
	if path, ok := strings.CutPrefix(url, "file://"); ok {
		if _, err := os.Stat(path); err != nil && mode != s3.Make {
			return nil, fmt.Errorf("open remote files: %w", err)
		}
		return local.Open(url)
	}
	keys := s.hdfs
	confDir := cmp.Or(keys.ConfDir, os.Getenv("HADOOP_CONF_DIR"))
	login := hadoop.Kerberos{Principal: keys.Principal, Keytab: keys.Keytab, CredentialCache: keys.CredentialCache, Config: keys.KerberosConfig}
	if webhdfs.IsURL(url) {
		return webhdfs.Open(ctx, webhdfs.Options{
			URL: url, MustExist: mode != s3.Make, ReadAnyName: mode == s3.Foreign, Logger: logger, CAFile: keys.CAFile,
			User: keys.User, ConfDir: confDir, Replication: keys.Replication, Kerberos: login,
		})
	}
	return hdfs.Open(ctx, hdfs.Options{
		URL: url, MustExist: mode != s3.Make, ReadAnyName: mode == s3.Foreign, Logger: logger, Shared: true,
		User: keys.User, ConfDir: confDir, Replication: keys.Replication, Kerberos: hdfs.Kerberos(login),
	})
}

// CheckWritable is Check for a folder that is written to.
func CheckWritable(url string) error {
	if s3.IsView(url) {
		return fmt.Errorf("%s is a view of the past, which is read-only: name a folder", blob.WithoutPassword(url))
	}
	return Check(url)
}

// S3Endpoint returns the URL of the server behind an s3:// URL, or "" for Amazon S3.
func (s *Storage) S3Endpoint(ctx context.Context, url string) (string, error) {
	return s.s3For(url).Endpoint(ctx)
}

// Check says whether an address is one that Open takes.
func Check(url string) error {
	if strings.HasPrefix(url, s3.Scheme) {
		return s3.CheckURL(url)
	}
	if i := strings.IndexAny(url, "?#"); strings.HasPrefix(url, "file:") && i >= 0 && i < len(url)-1 {
		return fmt.Errorf("storage URL %q takes no query or fragment: remove it, or write ? as %%3F and # as %%23", url[:i+1]+"...")
	}
	return blob.CheckURL(url)
}

// Destroy removes an open folder with everything in it. The caller closes the store.
func Destroy(ctx context.Context, files blob.Store) error {
	return files.(interface{ Destroy(context.Context) error }).Destroy(ctx) // what Open returns has it
}
