package app

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/cmd/internal/kv"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// Classify gives the errors of a cluster their exit codes.
func Classify(err error) error {
	if err == nil {
		return nil
	}
	if _, ok := errors.AsType[*CodeError](err); ok {
		return err
	}
	if errcode.Of(err) == errcode.UnusableFolder { // as when a job or an archive finds that out
		return err
	}
	if kv.IsUsage(err) {
		return WithCode(ExitUsage, err)
	}
	if refused, ok := errors.AsType[*admin.RefusedError](err); ok && refused.Status < http.StatusInternalServerError {
		return WithCode(ExitPrecondition, err)
	}
	for _, precondition := range []error{
		client.ErrNotFound, kv.ErrConditionFailed, client.ErrTableNotFound, client.ErrTableExists, client.ErrDenied, client.ErrDisabled, client.ErrDiskFull,
		archive.ErrOutside,
	} {
		if errors.Is(err, precondition) {
			return WithCode(ExitPrecondition, err)
		}
	}
	return err
}

// live is a real cluster: rows by the SDK, everything else by the JSON API of the control plane.
type live struct {
	*admin.HTTP
	options client.Options
	sdk     *client.Client // opened when it is first needed: who only asks for nodes shall not wait for it
}

func connect(cfg config.ClientKeys) (Cluster, error) {
	if err := CheckCredentials(cfg); err != nil {
		return nil, err
	}
	return &live{HTTP: Direct(cfg).Control(cfg.Timeout), options: SDK(cfg, cfg.Timeout)}, nil
}

func (l *live) Open(ctx context.Context, table string) (*client.Table, error) {
	if l.sdk == nil {
		c, err := OpenSDK(ctx, l.options)
		if err != nil {
			return nil, err
		}
		l.sdk = c
	}
	t, err := l.sdk.Table(ctx, table)
	if errors.Is(err, client.ErrTableNotFound) {
		return nil, noTable(table)
	}
	return t, err
}

// OpenSDK opens a client of the SDK. Where there is no cluster a person hears of it in a second, not when the request times out.
func OpenSDK(ctx context.Context, opts client.Options) (*client.Client, error) {
	if len(opts.Sites) == 0 { // of several, one may be down
		if err := admin.Reach(ctx, opts.Metas, cmp.Or(opts.Timeout, config.DefaultClient().Client.Timeout)); err != nil {
			return nil, err
		}
	}
	c, err := client.Open(ctx, opts)
	if errors.Is(err, client.ErrUnsupported) {
		err = fmt.Errorf("%w: --meta must name control plane members, by their listen.meta addresses", err)
	}
	return c, err
}

func (l *live) Close() error {
	if l.sdk == nil {
		return nil
	}
	return l.sdk.Close()
}
