package gateway

import (
	"context"
	"io"
	"net"
	"net/http"
	"testing"
)

func startWithDatabases(t *testing.T, opts Options) *fixture {
	opts.Databases = map[int]string{3: "u", 4: "missing"}
	f := start(t, opts)
	must(t, f.CreateTable("u", 2))
	return f
}

func TestDatabasesAreTables(t *testing.T) {
	f := startWithDatabases(t, Options{AllowFlush: true})
	p := f.dial()
	p.want("SET k zero\nSELECT 3\nSET k three\nSET other 1\nGET k\nDBSIZE", "+OK", "+OK", "+OK", "+OK", "three", ":2")
	p.want("SELECT 1\nSELECT -1\nGET k", "-ERR DB index is out of range...", "-ERR DB index is out of range", "three")
	f.dial().want("GET k\nSELECT 4\nGET k", "zero", "+OK", "-ERR table not found...")
	if p.want("FLUSHALL\nDBSIZE\nFLUSHDB", "-ERR FLUSHALL is not supported...", ":2", "+OK"); f.Rows("t") != 1 || f.Rows("u") != 0 {
		t.Errorf("t has %d rows, and u %d", f.Rows("t"), f.Rows("u"))
	}
}

func TestTransactionsStayInOneDatabase(t *testing.T) {
	f := startWithDatabases(t, Options{AtomicPerKey: true})
	p := f.dial()
	p.want("MULTI\nSELECT 3\nSET k 1\nEXEC", "+OK", "-ERR a transaction...", "+QUEUED", "-EXECABORT...")
	p.want("WATCH k\nSELECT 3\nMULTI\nSET k 1\nEXEC", "+OK", "+OK", "+OK", "+QUEUED", "-EXECABORT...")
	p.want("WATCH k\nSELECT 0\nWATCH k\nUNWATCH", "+OK", "+OK", "-CROSSSLOT...", "+OK")
	p.want(encode("EVAL", "redis.call('set', KEYS[1], 1) redis.call('select', 3)", "1", "k"), "-ERR a transaction or script...")
	if f.Rows("t")+f.Rows("u") != 0 {
		t.Errorf("t has %d rows, and u %d", f.Rows("t"), f.Rows("u"))
	}
	p.want("SELECT 3\nWATCH k\nMULTI\nSELECT 3\nSET k 1\nEXEC", "+OK", "+OK", "+OK", "+QUEUED", "+QUEUED", "*2", "+OK", "+OK")
}

func TestOtherDatabasesProveNoReadinessAndHaveNoGeoIndex(t *testing.T) {
	f := startWithDatabases(t, Options{GeoTable: "cells"})
	f.dial().want("SELECT 3\nSET k 1\nGEOADD places 1 1 a", "+OK", "+OK", "-ERR geoadd works only in database 0...")
	if f.gateway.monitor.answered.Load() != 0 {
		t.Error("a write to database 3 counts as an answer of the table that /readyz is about")
	}
}

// serveRows returns a function that sends a request to the gateway over HTTP, and checks its status.
func (f *fixture) serveRows() func(method, path string, status int) {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(f.t, err)
	ctx, cancel := context.WithCancel(context.Background())
	served := make(chan error)
	go func() { served <- f.gateway.ServeRows(ctx, l) }()
	f.t.Cleanup(func() {
		cancel()
		must(f.t, <-served)
	})
	return func(method, path string, status int) {
		f.t.Helper()
		request, err := http.NewRequest(method, "http://"+l.Addr().String()+path+"/v1/row?hash_key=k", nil)
		must(f.t, err)
		request.Close = true
		response, err := http.DefaultClient.Do(request)
		must(f.t, err)
		defer response.Body.Close()
		if body, _ := io.ReadAll(response.Body); response.StatusCode != status {
			f.t.Errorf("%s %s: status %d, want %d: %s", method, path, response.StatusCode, status, body)
		}
	}
}

func TestHTTPClientsNameTheirTable(t *testing.T) {
	for all, status := range map[bool]int{false: http.StatusForbidden, true: http.StatusNoContent} {
		f := startWithDatabases(t, Options{AllTables: all})
		want := f.serveRows()
		want("PUT", "/tables/u", http.StatusNoContent)
		want("GET", "/tables/t", http.StatusNotFound)
		want("GET", "", http.StatusNotFound)
		want("PUT", "/tables/", http.StatusBadRequest)
		want("PUT", "/tables/u/../new", http.StatusBadRequest)
		if all {
			want("PUT", "/tables/new", http.StatusServiceUnavailable)
		}
		must(t, f.CreateTable("new", 2))
		want("PUT", "/tables/new", status)
		if f.Rows("t") != 0 || f.Rows("u") != 1 || (f.Rows("new") == 1) != all {
			t.Errorf("all tables %t: the tables have %d, %d and %d rows", all, f.Rows("t"), f.Rows("u"), f.Rows("new"))
		}
	}
}
