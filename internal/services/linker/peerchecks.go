package linker

import (
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"log/slog"
	"maps"
	"net"
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/basics/retry"
)

// Rows travel through Kafka, so a link looks healthy while its cluster refuses this one's
// credentials. Resyncs and switchovers would fail, and after a failover this cluster would never
// learn that it is fenced off. The control plane's leader therefore tries them all the time.

const (
	checkPeersEvery  = 5 * time.Second
	checkPeerTimeout = 5 * time.Second
)

// Refusals holds why linked clusters cannot be asked, by their names.
type Refusals struct {
	Node *pki.Node

	mu      sync.Mutex // guards reasons, which is replaced and never changed
	reasons map[string]string

	// answers holds the refusals that clusters gave when they last answered. It belongs to check.
	answers map[string]error
}

// All returns the reasons by cluster name. The caller must not change them.
func (p *Refusals) All() map[string]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reasons
}

// Of returns the reason for one cluster, or "".
func (p *Refusals) Of(remote string) string { return p.All()[remote] }

// Watch tries the credentials of the linked clusters until ctx ends.
func (p *Refusals) Watch(ctx context.Context, remotes func() map[string]admin.Remote, log *slog.Logger) error {
	for retry.Sleep(ctx, checkPeersEvery) == nil {
		if found, changed := p.check(ctx, remotes()); changed && len(found) > 0 {
			log.Warn("linked clusters do not accept this cluster's credentials: see pegasus link status", "reasons", found)
		}
	}
	return nil
}

// check tries the credentials of each remote cluster, which is given under the name of one of its
// links. It returns the new reasons, and whether they differ from the last ones.
func (p *Refusals) check(ctx context.Context, remotes map[string]admin.Remote) (found map[string]string, changed bool) {
	var mu sync.Mutex // guards found and answers
	var checks sync.WaitGroup
	found, answers := map[string]string{}, map[string]error{}
	for link, remote := range remotes {
		checks.Go(func() {
			answer := p.answers[remote.Name] // stands until the cluster answers again
			reach, problem := readCredentials(p.Node, remote)
			if problem == nil {
				_, err := reach.Control(checkPeerTimeout).Link(ctx, link)
				if refusal := refusalIn(err, reach.Secured); refusal != nil || accepted(err) {
					answer = refusal
				}
				problem = answer
			}
			mu.Lock()
			defer mu.Unlock()
			answers[remote.Name] = answer
			if problem != nil {
				found[remote.Name] = problem.Error()
			}
		})
	}
	checks.Wait()
	p.answers = answers
	p.mu.Lock()
	defer p.mu.Unlock()
	changed = !maps.Equal(found, p.reasons)
	p.reasons = found
	return found, changed
}

// readCredentials returns how to reach a cluster, or what is wrong with this node's files for it.
func readCredentials(node *pki.Node, remote admin.Remote) (direct.Options, error) {
	reach, err := direct.Reach(remote, direct.Access{Node: node})
	credentials := reach.Credentials()
	if err == nil && credentials.TLS != nil {
		_, err = credentials.TLS()
	}
	if err == nil && credentials.Token != nil {
		_, err = credentials.Token()
	}
	return reach, err
}

// refusalIn returns the part of a request's error that is about credentials, or nil. An outage has
// other symptoms.
func refusalIn(err error, secured bool) error {
	switch e := err.(type) { // errors.As would stop at the error of the first member
	case *admin.RefusedError:
		if e.Status == http.StatusUnauthorized && !secured {
			return errors.New("it authenticates callers, and its entry in the links file lacks secured: true")
		}
		// A peer can drop a link at any time, and then refuses requests for it whatever the credentials.
		if e.Status == http.StatusUnauthorized || e.Status == http.StatusForbidden && e.ErrorCode() != errcode.NoLink {
			return e
		}
	case *tls.CertificateVerificationError:
		return e
	case tls.RecordHeaderError:
		return errors.New("it does not use TLS, but its entry in the links file has secured: true")
	case *net.OpError:
		if e.Op == "remote error" { // crypto/tls has no exported type for an alert that it received
			return fmt.Errorf("it rejects the TLS handshake: %w", e)
		}
	case interface{ Unwrap() []error }:
		for _, part := range e.Unwrap() {
			if refusal := refusalIn(part, secured); refusal != nil {
				return refusal
			}
		}
	}
	if cause := errors.Unwrap(err); cause != nil {
		return refusalIn(cause, secured)
	}
	return nil
}

// accepted reports whether a request that was not refused got past the cluster's check of credentials.
func accepted(err error) bool {
	refused, ok := errors.AsType[*admin.RefusedError](err)
	return err == nil || ok && refused.Status < http.StatusInternalServerError
}
