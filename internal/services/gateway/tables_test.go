package gateway

import (
	"strings"
	"testing"
	"time"
)

// await repeats a command until its reply, of one line, begins with prefix.
func (p *peer) await(command, prefix string) {
	p.t.Helper()
	tick := time.NewTicker(20 * time.Millisecond)
	defer tick.Stop()
	for deadline := time.Now().Add(10 * time.Second); ; <-tick.C {
		p.send(command + "\n")
		got := p.line()
		if strings.HasPrefix(got, prefix) {
			return
		}
		if time.Now().After(deadline) {
			p.t.Fatalf("%s: still %q, want %q", command, got, prefix)
		}
	}
}

func TestGatewayFollowsTableNames(t *testing.T) {
	t.Parallel()
	f := start(t, Options{GeoTable: "cells"})
	must(t, f.CreateTable("cells", 2))
	p := f.dial()
	p.want("SET a old\nGEOADD s 1 1 x", "+OK", ":1")

	must(t, f.sdk.RenameTable(t.Context(), "cells", "cells_old"))
	p.await("GEODIST s x x", "-ERR table not found: create it with pegasus table create cells,")
	must(t, f.CreateTable("cells", 2))
	p.want("GEOADD s 2 2 y", ":1")

	must(t, f.sdk.RenameTable(t.Context(), "t", "t_old"))
	must(t, f.CreateTable("t", 2))
	p.await("GET a", "$-1")
	p.want("SET b new", "+OK")
	for table, want := range map[string]int{"t": 1, "t_old": 3, "cells": 1, "cells_old": 1} {
		if got := f.Rows(table); got != want {
			t.Errorf("table %s has %d rows, want %d", table, got, want)
		}
	}
}
