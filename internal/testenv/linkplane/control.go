package linkplane

import (
	"context"
	"errors"
	"net/http"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
)

// Control is a plane's admin API. It implements handover.Control and handover.Fencer, without bulk loads.
type Control struct {
	Plane *Plane
	// Call carries a request to the plane, and its answer back. It may lose either.
	Call func(ctx context.Context, request func() error) error
	// Complete adds to a link's status what only the simulation knows.
	Complete func(*admin.Link)
}

func (c Control) describe(link string) admin.Link {
	k := c.Plane.Describe(link)
	c.Complete(&k)
	return k
}

// on runs a request about a link.
func (c Control) on(ctx context.Context, link string, request func(t *linkrole.Table) error) error {
	return c.Call(ctx, func() error {
		if c.Plane.Named(link) == nil {
			return &admin.RefusedError{Status: http.StatusNotFound, Message: "there is no link " + link}
		}
		if err := c.Plane.Run(request); err != nil {
			return &admin.RefusedError{Status: http.StatusConflict, Message: err.Error()}
		}
		return nil
	})
}

func (c Control) Link(ctx context.Context, name string) (k admin.Link, err error) {
	err = c.on(ctx, name, func(*linkrole.Table) error { k = c.describe(name); return nil })
	return k, err
}

func (c Control) Links(ctx context.Context) (list []admin.Link, err error) {
	err = c.Call(ctx, func() error {
		for _, k := range c.Plane.Links {
			list = append(list, c.describe(k.Name))
		}
		return nil
	})
	return list, err
}

func (c Control) Remotes(ctx context.Context) (list []admin.Remote, err error) {
	err = c.Call(ctx, func() error {
		for _, k := range c.Plane.Links {
			list = append(list, admin.Remote{Name: k.Remote, ID: c.Plane.RemoteID(k.Remote)})
		}
		return nil
	})
	return list, err
}

func (c Control) TurnLink(ctx context.Context, name string, q admin.TurnQuery) error {
	return c.on(ctx, name, func(t *linkrole.Table) error { return t.MoveToken(name, &q) })
}

func (c Control) SeedLink(ctx context.Context, name, by, why string) error {
	return c.on(ctx, name, func(t *linkrole.Table) error { return t.Resync(name, &admin.Because{By: by, Why: why}) })
}

func (c Control) GiveUp(ctx context.Context, name string, givenUp bool, _, _ string) error {
	return c.on(ctx, name, func(t *linkrole.Table) error { return t.SetFence(name, &admin.GiveUp{GivenUp: givenUp}) })
}

func (c Control) LiftFence(ctx context.Context, name string, number int64, _ admin.Because) error {
	return c.on(ctx, name, func(t *linkrole.Table) error { return t.SetFence(name, &admin.GiveUp{Number: number}) })
}

func (c Control) Yield(ctx context.Context, name string, number int64, _, _ string) error {
	return c.on(ctx, name, func(t *linkrole.Table) error { return t.RollBack(name, &admin.Yield{Number: number}) })
}

// Fence is that of an operator. An automatic one needs its witness's agreement first.
func (c Control) Fence(ctx context.Context, q admin.Fence) (admin.Fenced, error) {
	return admin.Fenced{}, c.on(ctx, q.Links[0].Name, func(t *linkrole.Table) error {
		for _, k := range q.Links {
			if err := t.Fence(k.Name, linkrole.Attribution(q.By, q.Why), q.RiskTwoWriters); err != nil {
				return err
			}
		}
		return nil
	})
}

func (Control) Jobs(context.Context) ([]admin.Job, error)       { return nil, nil }
func (Control) CancelJob(context.Context, string, string) error { return errors.ErrUnsupported }
