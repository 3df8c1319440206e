package main

import (
	"context"
	"fmt"
	"net/http"
	"slices"
	"time"

	"golang.org/x/sync/errgroup"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

// answer is what a node does with a user's request.
type answer string

const (
	served  answer = "serves"
	refused answer = "refuses"
	silent  answer = "does not answer"
)

// ask makes a request that needs a role, and that the node judges itself.
func (o *operator) ask(ctx context.Context, site int, n *harness.Node, user string) answer {
	ctx, cancel := context.WithTimeout(ctx, testenv.Patience)
	defer cancel()
	request, _ := http.NewRequestWithContext(ctx, http.MethodGet, "https://"+n.Data+"/version", nil) // the URL is valid
	response, err := admin.ClientFor(o.As(user, site).Credentials()).Do(request)
	if err != nil {
		return silent
	}
	defer response.Body.Close()
	switch response.StatusCode {
	case http.StatusOK:
		return served
	case http.StatusUnauthorized, http.StatusForbidden:
		return refused
	}
	return silent
}

// checkAccess asks every node of both sites.
func (o *operator) checkAccess(ctx context.Context, users []string, want answer) error {
	for site, c := range o.Clusters {
		for _, n := range c.Nodes {
			for _, user := range users {
				if got := o.ask(ctx, site, n, user); got != want {
					return fmt.Errorf("WRONG ACCESS: node %d of %s %s %s, want that it %s", n.ID, c.Name, got, user, want)
				}
			}
		}
	}
	return nil
}

const watchEvery = time.Second

// watch keeps trying the latest revoked users at every node, at least once. Both sites must have
// acknowledged their revocations. stop reports one that was served.
func (o *operator) watch(ctx context.Context) (stop func() error) {
	users := o.revoked[max(0, len(o.revoked)-usersPerRound-1):]
	watching, cancel := context.WithCancel(ctx)
	var nodes errgroup.Group
	for site, c := range o.Clusters {
		for _, n := range c.Nodes {
			nodes.Go(func() error {
				for pass := ctx; pass.Err() == nil; pass = watching {
					if i := slices.IndexFunc(users, func(user string) bool { return o.ask(pass, site, n, user) == served }); i >= 0 {
						return fmt.Errorf("REVOKED ACCESS IS BACK: node %d of %s served %s at %s", n.ID, c.Name, users[i], time.Now().UTC().Format(time.StampMilli))
					}
					_ = retry.Sleep(watching, watchEvery)
				}
				return nil
			})
		}
	}
	return func() error { cancel(); return nodes.Wait() }
}
