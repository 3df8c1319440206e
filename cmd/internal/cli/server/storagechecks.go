package server

import (
	"context"
	"errors"
	"fmt"
	"reflect"
	"slices"
	"strings"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/server/doctor"
	"github.com/pegasuskv/pegasus/internal/services/config"
	"github.com/pegasuskv/pegasus/internal/services/guard"
	"github.com/pegasuskv/pegasus/internal/services/storage/remote"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// storageTimeout bounds the check of one folder.
const storageTimeout = 30 * time.Second

// storageChecks write to the given folders. They only list the S3 folders in the node's allow-list,
// which may be read-only sources.
func storageChecks(cfg config.Server, folders []string) (checks []doctor.Check) {
	storage := remote.New(cfg.HDFS, cfg.S3)
	for _, url := range folders {
		checks = append(checks, storageCheck(url, "a file was written, read, listed and removed", func(ctx context.Context) error {
			if !guard.Allows(&cfg, url) {
				return errors.New("this node may not write there: add it to security.storage_urls, outside the data directories")
			}
			return storage.Try(ctx, url)
		}))
	}
	for _, url := range cfg.Security.StorageURLs {
		if !strings.HasPrefix(url, s3.Scheme) || slices.Contains(folders, url) {
			continue
		}
		checks = append(checks, storageCheck(url, "it can be listed; --storage also tests writing", func(ctx context.Context) error {
			files, err := storage.OpenForeign(ctx, url)
			if err == nil {
				return files.Close()
			}
			if errors.Is(err, s3.ErrEmpty) {
				return nil
			}
			return err
		}))
	}
	if len(checks) == 0 && !reflect.DeepEqual(cfg.S3, config.DefaultServer().S3) {
		checks = append(checks, func(ctx context.Context) doctor.Finding {
			_, err := storage.S3Endpoint(ctx, s3.Scheme)
			for _, b := range cfg.S3.Buckets {
				if _, failed := storage.S3Endpoint(ctx, s3.Scheme+b.Name); failed != nil {
					err = errors.Join(err, fmt.Errorf("%s in s3.buckets: %w", b.Name, failed))
				}
			}
			if err != nil {
				return doctor.Finding{Check: "s3", Verdict: doctor.Fail, Found: err.Error(), Advice: storageAdvice}
			}
			return doctor.Finding{Check: "s3", Verdict: doctor.Unknown, Found: "no bucket was tested", Advice: "add --storage s3://BUCKET/PATH"}
		})
	}
	return checks
}

const storageAdvice = "backups, restores and bulk loads there fail until this is corrected"

func storageCheck(url, passed string, try func(context.Context) error) doctor.Check {
	return func(ctx context.Context) doctor.Finding {
		ctx, cancel := context.WithTimeout(ctx, storageTimeout)
		defer cancel()
		var retried atomic.Pointer[error]
		err := try(blob.OnRetry(ctx, func(err error) { retried.Store(&err) }))
		f := doctor.Finding{Check: "storage " + blob.WithoutPassword(url), Verdict: doctor.OK, Found: passed}
		if last := retried.Load(); errors.Is(err, context.DeadlineExceeded) && last != nil && *last != nil {
			err = fmt.Errorf("no success within %v: %w", storageTimeout, *last)
		}
		if err != nil {
			f.Verdict = doctor.Fail
			f.Found = err.Error()
			f.Advice = storageAdvice
		}
		return f
	}
}
