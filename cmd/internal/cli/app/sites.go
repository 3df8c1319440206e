package app

import (
	"cmp"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/services/config"
)

// FollowsSites is the annotation of a group of commands that read and write rows. With a context of
// several sites they follow each table's writable site, while all others address one: see FollowsOwner.
const FollowsSites = "follows-sites"

// Rows returns the options of an SDK client for such a command. edit, unless nil, changes the keys of
// each site.
func (a *App) Rows(timeout time.Duration, edit func(*config.ClientKeys)) client.Options {
	a.use(a.Client.Meta)
	options := func(k config.ClientKeys) client.Options {
		if edit != nil {
			edit(&k)
		}
		return SDK(k, timeout)
	}
	if len(a.Sites) == 0 {
		return options(a.Client)
	}
	opts := client.Options{Timeout: timeout, OnMove: func(m client.Move) { fmt.Fprintln(a.Stderr, "pegasus: "+MoveText(m)) }}
	for _, s := range a.Sites {
		one := options(s.ClientKeys)
		opts.Sites = append(opts.Sites, client.Site{Name: s.Name, Metas: one.Metas, TLS: one.TLS, Token: one.Token})
	}
	return opts
}

// CheckSites is CheckCredentials for every site.
func (a *App) CheckSites() error {
	err := CheckCredentials(a.Client)
	for _, s := range a.Sites {
		err = cmp.Or(err, CheckCredentials(s.ClientKeys))
	}
	return err
}

// MoveText describes a move for people.
func MoveText(m client.Move) string {
	text := fmt.Sprintf("table %s has moved from site %s to %s", m.Table, m.From, m.To)
	if !m.Complete {
		text += ", where the last writes may be missing"
	}
	return text
}
