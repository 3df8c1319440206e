package admin

import (
	"context"
	"io"
	"net/http"
)

// Diagnostics explains what a cluster does now, and what has happened to it.
type Diagnostics interface {
	Events(ctx context.Context, q EventQuery) (EventList, error)
	// NodeTraffic asks the node at the address of a data listener.
	NodeTraffic(ctx context.Context, addr string, history bool) (NodeTraffic, error)
	// Fetch returns a page of the node at the address of a meta or data listener.
	Fetch(ctx context.Context, addr, path string) ([]byte, error)
}

// Observed is a cluster as health and traffic reports read it.
type Observed interface {
	Cluster
	Diagnostics
	Tables(ctx context.Context, dropped bool) ([]Table, error)
	Links(ctx context.Context) ([]Link, error)
	Feeds(ctx context.Context) ([]Feed, error)
	Streams(ctx context.Context) ([]Stream, error)
	Pair(ctx context.Context) (*Pair, error)
	Jobs(ctx context.Context) ([]Job, error)
}

// Pages of every node, on its meta and data listeners. They need no control plane.
const (
	RecentLogPath  = "/debug/log"   // text, without keys, values and secrets
	KnownNodesPath = "/debug/nodes" // a list of KnownNode
)

// KnownNode is a node as another one remembers it.
type KnownNode struct {
	Node uint32 `json:"node"`
	Meta string `json:"meta,omitempty"`
	Data string `json:"data,omitempty"`
}

// Fetch implements Diagnostics.
func (h *HTTP) Fetch(ctx context.Context, addr, path string) ([]byte, error) {
	req, err := http.NewRequestWithContext(ctx, http.MethodGet, "http://"+addr+path, nil)
	if err != nil {
		return nil, err
	}
	resp, err := ClientFor(h.Credentials).Do(req)
	if err != nil {
		return nil, lost(http.MethodGet, err)
	}
	defer resp.Body.Close()
	body, err := io.ReadAll(io.LimitReader(resp.Body, maxAnswerBytes))
	if err == nil && resp.StatusCode != http.StatusOK {
		return nil, refusal(resp.StatusCode, body)
	}
	return body, err
}
