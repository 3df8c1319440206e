package cli_test

import (
	"fmt"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/cmd/internal/cli"
	"github.com/pegasuskv/pegasus/cmd/internal/cli/app"
	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/geo"
	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/basics/pki"
	"github.com/pegasuskv/pegasus/internal/services/storage/putback"
	"github.com/pegasuskv/pegasus/internal/testenv"
)

// fixture is a fake cluster with these tables:
//
//	places, cells        20 rows and their index
//	custom, custom_cells 20 rows and their index, with other fields
//	fine, fine_cells     20 rows and their index, of level 16
//	strings              a row without a position
//	empty, expiring      no rows; the second has a default_ttl
type fixture struct {
	*clienttest.Cluster
	t   *testing.T
	sdk *client.Client
}

func start(t *testing.T) *fixture {
	cluster, err := clienttest.Start(clienttest.Options{})
	testenv.Must(t, err)
	t.Cleanup(cluster.Close)
	t.Chdir(t.TempDir())
	t.Setenv("PEGASUS_CLIENT_CONTEXTS_FILE", filepath.Join(t.TempDir(), "contexts.yaml"))
	sdk, err := client.Open(t.Context(), client.Options{Metas: cluster.Metas(), Timeout: time.Minute})
	testenv.Must(t, err)
	t.Cleanup(func() { testenv.Must(t, sdk.Close()) })
	f := &fixture{cluster, t, sdk}
	for _, name := range strings.Fields("places cells custom custom_cells fine fine_cells strings empty expiring") {
		testenv.Must(t, cluster.CreateTable(name, 2))
	}
	f.fill("places", "cells", geo.Options{})
	f.fill("custom", "custom_cells", geo.Options{LatField: 0, LngField: 1})
	f.fill("fine", "fine_cells", geo.Options{Level: 16})
	testenv.Must(t, f.table("strings").Set(t.Context(), []byte("a"), nil, []byte("1")))
	testenv.Must(t, sdk.SetTableEnvs(t.Context(), "expiring", map[string]string{"default_ttl": "60"}))
	return f
}

func (f *fixture) table(name string) *client.Table {
	table, err := f.sdk.Table(f.t.Context(), name)
	testenv.Must(f.t, err)
	return table
}

func (f *fixture) fill(data, cells string, opts geo.Options) {
	index, err := geo.New(f.table(data), f.table(cells), opts)
	testenv.Must(f.t, err)
	for i := range 20 {
		value, err := index.Encode(geo.Point{Lat: float64(i), Lng: 100})
		testenv.Must(f.t, err)
		_, err = index.Set(f.t.Context(), client.Key{HashKey: fmt.Append(nil, i)}, value, geo.SetOptions{})
		testenv.Must(f.t, err)
	}
}

// want runs `pegasus redis` with flags, and returns what it printed.
func (f *fixture) want(flags string, code int, text string) string {
	f.t.Helper()
	var out strings.Builder
	args := append([]string{"redis", "--meta", f.Metas()[0]}, strings.Fields(flags)...)
	if got := cli.New(nil, &out, &out).Run(f.t.Context(), args); got != code || !strings.Contains(out.String(), text) {
		f.t.Errorf("%s: status %d, want %d with %q\n%s", flags, got, code, text, &out)
	}
	return out.String()
}

func TestUnsuitableTablesAreRefused(t *testing.T) {
	f := start(t)
	for _, verb := range []string{"--dry-run", "reindex --yes"} {
		for tables, text := range map[string]string{
			"--table cells --geo-table places":     "table cells is a geo index",
			"--table cells --geo-table empty":      "table cells is a geo index",
			"--table fine_cells --geo-table empty": "table fine_cells is a geo index",
			"--table places --geo-table strings":   "or create an empty table for the index and reindex",
			"--table fine --geo-table fine_cells":  "has level 16, not 12",
			"--table places --geo-table expiring":  "pegasus table env unset expiring default_ttl",
		} {
			f.want(verb+" "+tables, app.ExitPrecondition, text)
		}
	}
	if f.Rows("empty")+f.Rows("expiring") != 0 {
		t.Error("a refused reindex wrote")
	}
}

func TestStartWarns(t *testing.T) {
	f := start(t)
	if out := f.want("--dry-run --table places --geo-table cells", app.ExitOK, ""); strings.Contains(out, "WARN") {
		t.Errorf("a sound index: %s", out)
	}
	f.want("--dry-run --table strings --geo-table cells", app.ExitOK, "the geo index does not match the table")
	f.want("--dry-run --table places --geo-table empty", app.ExitOK, "the geo index does not match the table")
	f.want("--dry-run --table places --insecure", app.ExitOK, "WARN msg=\"--insecure")
	f.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Meta {
			return clienttest.Action{}
		}
		return clienttest.Answer(wire.ErrACLDeny)
	})
	f.want("--dry-run --table places --geo-table cells", app.ExitOK, "cannot check the geo index")
}

func TestReindexAsksBeforeRemovingMuch(t *testing.T) {
	f := start(t)
	for _, tables := range []string{"empty --geo-table cells", "strings --geo-table cells", "custom --geo-table custom_cells"} {
		f.want("reindex --table "+tables, app.ExitPrecondition, "add --yes")
		f.want("reindex --dry-run --table "+tables, app.ExitOK, "add 0, correct 0 and remove 20 of the rows")
	}
	if f.Rows("cells") != 20 || f.Rows("custom_cells") != 20 {
		t.Fatal("rows were removed without confirmation")
	}
	places := f.table("places")
	testenv.Must(t, places.Delete(t.Context(), []byte("0"), nil))
	for name, value := range map[string]string{"1": "||||100|1|note", "2": "||||100|2|note", "3": "||||100|3|note",
		"new": "||||1|1", "newer": "||||2|2"} {
		testenv.Must(t, places.Set(t.Context(), []byte(name), nil, []byte(value)))
	}
	f.want("reindex --table places --geo-table cells --dry-run", app.ExitOK, "add 2, correct 3 and remove 1 of the rows")
	f.want("reindex --table places --geo-table cells", app.ExitOK, "add 2, correct 3 and remove 1 of the rows")
	f.want("reindex --table empty --geo-table cells --yes", app.ExitOK, "add 0, correct 0 and remove 21 of the rows")
	if f.Rows("cells") != 0 {
		t.Error("--yes did not remove the rows")
	}
}

func TestDefaultTimeout(t *testing.T) {
	f := start(t)
	f.want("--dry-run --table places", app.ExitOK, "timeout of 4s")
	f.want("--dry-run --table places --timeout 10s", app.ExitOK, "timeout of 10s")
	t.Setenv("PEGASUS_CLIENT_TIMEOUT", "10s")
	f.want("--dry-run --table places", app.ExitOK, "timeout of 10s")
}

func TestCertificateIsChecked(t *testing.T) {
	f := start(t)
	authority := func(name string) *pki.Authority {
		ca, err := pki.NewAuthority(name, time.Hour)
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile(name+".crt", ca.PEM().Cert, 0o600))
		return ca
	}
	issue := func(ca *pki.Authority, server, client bool) string {
		pair, err := ca.Issue(pki.Request{
			CommonName: "gateway", Hosts: []string{"127.0.0.1"}, Server: server, Client: client, Validity: time.Hour,
		})
		testenv.Must(t, err)
		testenv.Must(t, os.WriteFile("gateway.crt", pair.Cert, 0o600))
		testenv.Must(t, os.WriteFile("gateway.key", pair.Key, 0o600))
		return "--dry-run --table places --tls-cert gateway.crt --tls-key gateway.key"
	}
	nodes, own := authority("nodes"), authority("own")
	f.want(issue(own, false, true), app.ExitPrecondition, "not valid for server authentication")
	t.Setenv("PEGASUS_CLIENT_CA_FILE", "nodes.crt")
	f.want(issue(nodes, true, true), app.ExitPrecondition, "is a node's certificate")
	f.want(issue(nodes, true, false), app.ExitOK, "cannot check the tables")
	f.want(issue(own, true, true), app.ExitOK, "cannot check the tables")
}

func TestAdvisedReindexFindsRowsThatWerePutBack(t *testing.T) {
	f := start(t)
	index, err := geo.New(f.table("places"), f.table("cells"), geo.Options{})
	testenv.Must(t, err)
	for i, key := range []string{"new", "1", "2"} { // an absent row, a moved one, and an unapplied write
		q := geo.Query{Center: geo.Point{Lat: float64(i), Lng: 50}, RadiusMeters: 10}
		w, row := &putback.Writer{Table: f.table("places"), Overwrite: true}, client.Row{HashKey: []byte(key)}
		row.Value, err = index.Encode(q.Center)
		if testenv.Must(t, err); key == "2" {
			_, err = w.Replay(t.Context(), row, time.Time{}, func([]byte) bool { return true })
		} else {
			_, err = w.Put(t.Context(), row, 0)
		}
		testenv.Must(t, err)
		_, command, warned := strings.Cut(strings.Join(w.Notes(), ""), "pegasus redis ")
		if !warned {
			t.Fatalf("row %s: no warning", key)
		}
		f.want(strings.Replace(command, "INDEX", "cells", 1), app.ExitOK, "add 1,")
		if found, err := index.Search(t.Context(), q); err != nil || len(found) != 1 {
			t.Errorf("row %s: found %v, %v", key, found, err)
		}
	}
}
