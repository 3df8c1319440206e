package clitest

import (
	"context"
	"errors"
	"net/http"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// The calls of single nodes are no routes of the admin API, so the fake replaces the methods of the client.

// Probe answers from Probes.
func (f *Fake) Probe(_ context.Context, addr string) (admin.NodeStatus, error) {
	return f.Probes[addr], nil
}

// Hotspots gives node 1 a hot partition with two hot keys. Node 3 does not answer.
func (f *Fake) Hotspots(_ context.Context, addr string, _ int32) (spots admin.NodeHotspots, err error) {
	switch addr {
	case f.NodeList[0].Addr:
		spots.Partitions = []admin.HotPartition{{Index: 3, Node: 1, Reads: 10}, {Index: 0, Node: 1, Reads: 300, Writes: 90}}
		spots.Keys = []admin.HotKey{
			{Kind: "write", HashKey: []byte("long"), KeyBytes: 300, Share: 0.5, PerSecond: 45},
			{Kind: "read", HashKey: []byte("\x1b[2J\xff\u202e"), KeyBytes: 8, Share: 0.9, PerSecond: 270},
		}
	case f.NodeList[2].Addr:
		err = errors.New("timed out")
	}
	return spots, err
}

// NodeTraffic gives node 1 a client that floods partition 0. Node 3 does not answer.
func (f *Fake) NodeTraffic(_ context.Context, addr string, _ bool) (t admin.NodeTraffic, err error) {
	switch addr {
	case f.NodeList[0].Addr:
		m := admin.Measured{Table: 2, Reads: 300, Writes: 90, Bytes: 2048, Errors: 1.5, Latency: map[int]float64{31: 390}}
		t.Partitions = append(t.Partitions, m)
		m.Host, m.Identity = "10.9.9.9", "shop\x1b[2J"
		t.Clients = append(t.Clients, m)
	case f.NodeList[2].Addr:
		err = errors.New("timed out")
	}
	return t, err
}

// Fetch implements admin.Diagnostics.
func (f *Fake) Fetch(context.Context, string, string) ([]byte, error) {
	return nil, errors.New("the fake cluster has no pages")
}

// VerifyCopies answers like a node of release 0.3.0.
func (f *Fake) VerifyCopies(context.Context, string, []uint32) (admin.VerifiedCopies, error) {
	return admin.VerifiedCopies{}, &admin.RefusedError{Status: http.StatusNotFound}
}

// Readable fails, because the fake stores no replicas.
func (f *Fake) Readable(context.Context, string, *salvage.Query) (*salvage.Answer, error) {
	return nil, errors.ErrUnsupported
}

// CheckLinks finds the LinkProblems.
func (f *Fake) CheckLinks(context.Context, string, admin.LinkCheck) ([]admin.LinkProblem, error) {
	return f.LinkProblems, nil
}
