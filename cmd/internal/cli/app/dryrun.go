package app

import (
	"context"
	"errors"
	"fmt"
	"io/fs"
	"net"
	"os"
	"path/filepath"
	"slices"
	"strings"

	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/admin"
)

// Request is Change for steps that change a cluster through its admin API, and nothing before that. A dry
// run takes the same steps, without prompts, until the leader has checked the first change.
func (a *App) Request(ctx context.Context, c Cluster, dryRun bool, what string, steps func(context.Context) error) error {
	if dryRun {
		if err := a.CheckRequest(ctx, c, steps); err != nil {
			return err
		}
	}
	return a.Change(dryRun, what, func() error { return steps(ctx) })
}

// CheckRequest is the dry run of Request without its output.
func (a *App) CheckRequest(ctx context.Context, c Cluster, steps func(context.Context) error) error {
	err := c.DryRun(ctx, steps)
	if errors.Is(err, admin.ErrNoDryRun) {
		a.Warn(admin.ErrNoDryRun.Error())
		return nil
	}
	return err
}

// CheckJob returns the refusal that RunJob would get.
func (a *App) CheckJob(ctx context.Context, c Cluster, kind string, spec any) error {
	return a.CheckRequest(ctx, c, func(ctx context.Context) error { return a.RunJob(ctx, c, kind, spec, false) })
}

// PlanJob is the dry run of RunJob.
func (a *App) PlanJob(ctx context.Context, c Cluster, kind string, spec any, what string) error {
	if err := a.CheckJob(ctx, c, kind, spec); err != nil {
		return err
	}
	return a.Change(true, what, nil)
}

// CheckForNodes is for a dry run whose command has the nodes open a folder. It returns the errors of check
// that are among certain, with the exit status of a failed job. Any other error may be this machine's own.
func (a *App) CheckForNodes(url string, check func() error, certain ...error) error {
	err := errors.New("the nodes are on other machines")
	if !strings.HasPrefix(url, "file:") || !slices.ContainsFunc(a.Client.Meta, isElsewhere) {
		err = check()
	}
	if slices.ContainsFunc(certain, func(cause error) bool { return errors.Is(err, cause) }) {
		return errors.New(err.Error())
	} else if err != nil {
		a.Warn(fmt.Sprintf("this dry run cannot check %s: %v", url, err))
	}
	return nil
}

func isElsewhere(addr string) bool {
	host, _, _ := net.SplitHostPort(addr)
	return host != "localhost" && !net.ParseIP(host).IsLoopback()
}

// CheckOwnFolder is CheckForNodes for a folder that gets the cluster's backups or log.
func (a *App) CheckOwnFolder(ctx context.Context, c Cluster, url string) error {
	info, err := c.Info(ctx)
	if err != nil {
		return err
	}
	return a.CheckForNodes(url, func() error { return a.CheckOwner(ctx, url, info.UUID) }, store.ErrForeign)
}

// CheckOwner refuses a folder with the backups of another cluster than the one with a UUID.
func (a *App) CheckOwner(ctx context.Context, url, uuid string) error {
	return a.CheckDestination(ctx, url, func(files blob.Store) error {
		s, err := store.Open(ctx, files)
		if errors.Is(err, store.ErrNoStore) {
			return nil
		} else if err == nil && s.Root().ClusterUUID != uuid {
			return fmt.Errorf("%s: %w: %s: choose another folder", files, store.ErrForeign, s.Root().ClusterName)
		}
		return err
	})
}

// CheckDestination calls check with a folder that a command would write to, unless the folder is new.
func (a *App) CheckDestination(ctx context.Context, url string, check func(blob.Store) error) error {
	files, err := a.Storage().OpenExisting(ctx, url, nil)
	if errors.Is(err, fs.ErrNotExist) {
		return nil
	} else if err != nil {
		return err
	}
	return errors.Join(check(files), files.Close())
}

// CheckNewFile returns the error that creating a local file would get, which is fs.ErrExist if it exists.
func CheckNewFile(path string) error {
	if _, err := os.Lstat(path); err == nil {
		return &fs.PathError{Op: "open", Path: path, Err: fs.ErrExist}
	}
	probe, err := os.CreateTemp(filepath.Dir(path), ".pegasus-dry-run-")
	if err != nil {
		return &fs.PathError{Op: "open", Path: path, Err: errors.Unwrap(err)}
	}
	return errors.Join(probe.Close(), os.Remove(probe.Name()))
}

// CheckListen returns the refusal of a flag's address that this machine cannot listen on. It leaves the
// port alone, which the process that a dry run checks may be using.
func CheckListen(flag, address string) error {
	addr, err := net.ResolveTCPAddr("tcp", address)
	if err == nil {
		var l net.Listener
		if l, err = net.ListenTCP("tcp", &net.TCPAddr{IP: addr.IP, Zone: addr.Zone}); err == nil {
			return l.Close()
		}
	}
	return Preconditionf("%w: choose another address with %s", err, flag)
}
