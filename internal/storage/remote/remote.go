// Package remote opens remote storage by URL, for commands and nodes: file:///PATH,
// hdfs://HOST:PORT/PATH or viewfs://TABLE/PATH.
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
	"github.com/pegasuskv/pegasus/internal/server/config"
)

// Open opens a folder of remote files, and makes it if it is missing. logger hears of what had to be repeated; nil for none. The caller
// closes the store.
func Open(ctx context.Context, url string, keys config.HDFS, logger *slog.Logger) (blob.Store, error) {
	return open(ctx, hdfs.Options{URL: url, Logger: logger}, keys)
}

func open(ctx context.Context, opts hdfs.Options, keys config.HDFS) (blob.Store, error) {
	url := opts.URL
	if err := Check(url); err != nil {
		return nil, err
	}
	if path, ok := strings.CutPrefix(url, "file://"); ok {
		if _, err := os.Stat(path); err != nil && opts.MustExist {
			return nil, fmt.Errorf("open remote files: %w", err)
		}
		return local.Open(url)
	}
	opts.User, opts.ConfDir, opts.Replication = keys.User, cmp.Or(keys.ConfDir, os.Getenv("HADOOP_CONF_DIR")), keys.Replication
	opts.Kerberos = hdfs.Kerberos{
		Principal: keys.Principal, Keytab: keys.Keytab, CredentialCache: keys.CredentialCache, Config: keys.KerberosConfig,
	}
	return hdfs.Open(ctx, opts)
}

// Check says whether an address is one that Open takes.
func Check(url string) error {
	if i := strings.IndexAny(url, "?#"); strings.HasPrefix(url, "file:") && i >= 0 && i < len(url)-1 {
		return fmt.Errorf("storage URL %q takes no query or fragment: remove it, or write ? as %%3F and # as %%23", url[:i+1]+"...")
	}
	return blob.CheckURL(url)
}

// Destroy removes an open folder with everything in it. The caller closes the store.
func Destroy(ctx context.Context, files blob.Store) error {
	return files.(interface{ Destroy(context.Context) error }).Destroy(ctx) // what Open returns has it
}

// OpenExisting opens a folder to read what is there. One that does not exist is an error, and not made.
func OpenExisting(ctx context.Context, url string, keys config.HDFS, logger *slog.Logger) (blob.Store, error) {
	return open(ctx, hdfs.Options{URL: url, MustExist: true, Logger: logger}, keys)
}

// OpenForeign is OpenExisting for a folder of HDFS that other tools wrote, whose files may have any name.
func OpenForeign(ctx context.Context, url string, keys config.HDFS) (blob.Store, error) {
	return open(ctx, hdfs.Options{URL: url, MustExist: true, ReadAnyName: true}, keys)
}
