package server

import (
	"context"
	"crypto/tls"
	"errors"
	"io/fs"
	"maps"
	"net/http"
	"sync"
	"time"

	"github.com/pegasuskv/pegasus/duplication/direct"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/retry"
)

// Rows travel through Kafka, so a link looks healthy while its cluster refuses this one's
// credentials. Resyncs and switchovers would fail, and after a failover this cluster would never
// learn that it is fenced off. The control plane's leader therefore tries them all the time.

const (
	checkPeersEvery  = 5 * time.Second
	checkPeerTimeout = 5 * time.Second
)

// peerRefusals holds why linked clusters cannot be asked, by their names.
type peerRefusals struct {
	mu      sync.Mutex // guards reasons, which is replaced and never changed
	reasons map[string]string
}

func (p *peerRefusals) all() map[string]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.reasons
}

func (p *peerRefusals) of(remote string) string { return p.all()[remote] }

func (s *Server) checkPeers(ctx context.Context) error {
	for retry.Sleep(ctx, checkPeersEvery) == nil {
		var mu sync.Mutex // guards found
		var checks sync.WaitGroup
		refusals, found := &s.security.peers, map[string]string{}
		for link, remote := range s.meta.LinkPerRemote() {
			checks.Go(func() {
				if err := checkPeer(ctx, remote, link); err != nil {
					mu.Lock()
					defer mu.Unlock()
					found[remote.Name] = err.Error()
				}
			})
		}
		checks.Wait()
		if len(found) > 0 && !maps.Equal(found, refusals.all()) {
			s.log.Warn("linked clusters do not accept this cluster's credentials: see pegasus link status", "reasons", found)
		}
		refusals.mu.Lock()
		refusals.reasons = found
		refusals.mu.Unlock()
	}
	return nil
}

// checkPeer returns only errors of credentials: an outage has other symptoms.
func checkPeer(ctx context.Context, remote admin.Remote, link string) error {
	reach, err := direct.Reach(remote, direct.Access{})
	if err != nil {
		return err
	}
	if reach.Secured && reach.Token != nil {
		if _, err := reach.Token(); err != nil {
			return err
		}
	}
	_, err = reach.Control(checkPeerTimeout).Link(ctx, link)
	if refused, ok := errors.AsType[*admin.RefusedError](err); ok {
		switch {
		case refused.Status == http.StatusUnauthorized && !reach.Secured:
			return errors.New("it authenticates callers, and its entry in the links file lacks secured: true")
		case refused.Status == http.StatusUnauthorized, refused.Status == http.StatusForbidden:
			return refused
		}
	} else if untrusted, ok := errors.AsType[*tls.CertificateVerificationError](err); ok {
		return untrusted
	} else if file, ok := errors.AsType[*fs.PathError](err); ok {
		return file
	}
	return nil
}
