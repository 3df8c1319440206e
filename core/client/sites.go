package client

import (
	"cmp"
	"context"
	"crypto/tls"
	"crypto/x509"
	"errors"
	"fmt"
	"net"
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// Site is one of several clusters whose tables are linked.
type Site struct {
	// Name labels the site in errors and in a [Move]. The default is the name that its cluster reports.
	Name string
	// Metas, TLS and Token are as in [Options]. Links do not copy grants and tokens, so each site has
	// its own credentials, and they are sent to no other.
	Metas []string
	TLS   func() (*tls.Config, error)
	Token func() (string, error)
	// TableNames maps the name that is passed to [Client.Table] to the table's name at this site, where
	// a link's remote_table makes them differ.
	TableNames map[string]string
}

func (s *Site) credentials() rpc.Credentials { return rpc.Credentials{TLS: s.TLS, Token: s.Token} }

// site is a Site with its connections.
type site struct {
	Site
	metas *metas
}

func (o *Options) sites() []Site {
	if len(o.Sites) > 0 {
		return o.Sites
	}
	return []Site{{Metas: o.Metas, TLS: o.TLS, Token: o.Token}}
}

func (o *Options) checkSites() (errs []error) {
	if len(o.Sites) > 0 && (len(o.Metas) > 0 || o.TLS != nil || o.Token != nil) {
		errs = append(errs, errors.New("option Sites excludes Metas, TLS and Token: give each site its own"))
	}
	var seen []string
	for i, s := range o.sites() {
		option := "option "
		if len(o.Sites) > 0 {
			option = fmt.Sprintf("option Sites[%d].", i)
		}
		if len(s.Metas) == 0 {
			errs = append(errs, errors.New(option+"Metas: at least one host:port is needed"))
		}
		for _, addr := range s.Metas {
			if _, _, err := net.SplitHostPort(addr); err != nil {
				errs = append(errs, fmt.Errorf("%sMetas: %w", option, err))
			} else if slices.Contains(seen, addr) {
				errs = append(errs, fmt.Errorf("%sMetas: %s belongs to an earlier site", option, addr))
			}
		}
		if err := s.credentials().Check(); err != nil {
			errs = append(errs, fmt.Errorf("%sToken: %w", option, err))
		}
		seen = append(seen, s.Metas...)
	}
	return errs
}

// findAnySite returns once the meta leader of any site has answered.
func (c *Client) findAnySite(ctx context.Context) error {
	if len(c.opts.Sites) == 0 {
		_, err := c.metas.findLeader(ctx)
		return err
	}
	ctx, cancel := context.WithCancel(ctx)
	defer cancel()
	results := make(chan error, len(c.sites))
	for _, s := range c.sites {
		c.spawn(func(context.Context) {
			_, err := s.metas.findLeader(ctx)
			if err != nil {
				err = fmt.Errorf("site %s: %w", cmp.Or(s.Name, s.Metas[0]), err)
			}
			results <- err
		})
	}
	var errs []error
	for range c.sites {
		err := <-results
		if err == nil {
			return nil
		}
		errs = append(errs, err)
	}
	return errors.Join(errs...)
}

// Move reports that a table's requests go to another site from now on.
type Move struct {
	Table    string
	From, To string // names of sites
	// Complete is true after a switchover that both sites have confirmed: To has every write that From
	// has acknowledged. Otherwise reads may miss the last writes at From, for a while or for good, and
	// the application should drop what it has cached of the table.
	Complete bool
}

func moveBetween(table string, old, next *route) Move {
	m := Move{Table: table, From: old.site.name, To: next.site.name}
	if next.from != nil {
		m.Complete = next.from.follower.switchedOver(old.site.id, next.site.id)
	}
	return m
}

// siteID identifies the cluster that a route leads to. It is zero if the servers do not say.
type siteID struct {
	id   int32
	name string
}

func (s siteID) differs(other siteID) bool { return s.id != other.id && s.id != 0 && other.id != 0 }

// servedBy returns the cluster whose nodes are in a response.
func servedBy(site *wire.TableSite) siteID {
	if to := redirection(site); to != nil {
		return siteID{to.ClusterID, to.Cluster}
	} else if site != nil {
		return siteID{site.ClusterID, site.Cluster}
	}
	return siteID{}
}

// redirection returns the cluster that has taken a table over, or nil.
func redirection(site *wire.TableSite) *wire.SitePeer {
	if site != nil && site.State == wire.SiteRedirects {
		if i := slices.IndexFunc(site.Peers, func(p wire.SitePeer) bool { return len(p.Metas) > 0 }); i >= 0 {
			return &site.Peers[i]
		}
	}
	return nil
}

// redirectionHint returns the remedy if a client of one cluster was redirected to another, which its
// credentials do not fit. Otherwise it returns "".
func (f *failure) redirectionHint(c *Client) string {
	r := f.route
	if len(c.opts.Sites) > 0 || r == nil || r.from == nil || r.from.metas != c.metas {
		return ""
	}
	to := redirection(r.answer.Site)
	_, untrusted := errors.AsType[x509.UnknownAuthorityError](f.cause)
	if to == nil || !untrusted && f.code != Code(wire.ErrUnauthenticated) {
		return ""
	}
	return fmt.Sprintf("cluster %s redirects the table to cluster %s at %s, which needs its own CA file and credentials: "+
		"use a context of both clusters, which pegasus site pair saves, or pegasus context set NAME --sites CONTEXT,CONTEXT; "+
		"in the Go SDK, use Options.Sites",
		r.answer.Site.Cluster, to.Cluster, strings.Join(to.Metas, ","))
}

// Location is where a table's requests go.
type Location struct {
	Site       string // empty if the servers are too old to say
	TableID    int32  // at that site
	Alias      int32  // a second id, which is the same at every site; 0 if there is none
	Partitions []PartitionInfo
	// Serving is true if the site has said at Time that every partition has a leader.
	Serving bool
	// Paused is true if the site has said that it accepts no writes for now: another may have taken over.
	Paused bool
	Time   time.Time
}

// Locate refreshes the table's route, and returns it. If the meta servers do not respond within half
// a second, it returns the last one. The error matches [ErrUnavailable] if no site accepts the writes.
func (t *Table) Locate(ctx context.Context) (Location, error) {
	t.hurry()
	if err := t.router.renew(t.router.current.Load()).await(ctx, refreshPatience); err != nil {
		return Location{}, err
	}
	r := t.router.current.Load()
	if r.noWriter != nil {
		return Location{}, &Error{Op: "locate", Table: t.name, Partition: -1, Code: CodeNoWriter, Outcome: ErrUnavailable, Cause: r.noWriter}
	}
	site := r.answer.Site
	at := Location{Site: r.site.name, TableID: r.table, Partitions: partitionInfos(r.answer), Time: r.asked}
	if site != nil {
		at.Alias, at.Serving = site.Alias, site.Serving && redirection(site) == nil
		at.Paused = site.State == wire.SitePaused
	}
	return at, nil
}
