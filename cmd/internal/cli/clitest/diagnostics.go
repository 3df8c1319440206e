package clitest

import (
	"context"
	"errors"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// Events implements admin.Diagnostics. The fake records none.
func (f *Fake) Events(context.Context, admin.EventQuery) (admin.EventList, error) {
	return admin.EventList{Events: []admin.Event{}, Stored: true}, nil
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
