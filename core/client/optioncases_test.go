package client_test

import (
	"context"
	"crypto/tls"
	"encoding/json"
	"errors"
	"log/slog"
	"net"
	"slices"
	"sync/atomic"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/geo"
	"github.com/pegasuskv/pegasus/core/client/lock"
	"github.com/pegasuskv/pegasus/core/wire"
)

// tomorrow is a day after the start of simulated time, which newWorld moves to 2030.
var tomorrow = time.Date(2030, 1, 2, 0, 0, 0, 0, time.UTC)

var errSample = errors.New("sample")

// samples has a value for each field of each option type, which matters to the rows of a world.
var samples = map[string]any{
	"client.Change.SortKey":    b("s2"),
	"client.Change.Value":      b("other"),
	"client.Change.Expires":    tomorrow,
	"client.Change.OnlyExpiry": true,
	"client.Change.KeepExpiry": true,

	"client.Check.SortKey":     b("missing"),
	"client.Check.Type":        client.CheckAbsent,
	"client.Check.Operand":     b("other"),
	"client.Check.ReturnValue": true,

	"client.Current.Value":   b("other"),
	"client.Current.Expires": tomorrow,
	"client.Current.Version": int64(1),
	"client.Current.Now":     tomorrow,

	"client.DropOptions.KeepData": time.Minute,
	"client.DropOptions.IfExists": true,

	"client.Filter.Kind":    client.FilterKind(9), // a valid kind needs a pattern, as in the samples of whole filters
	"client.Filter.Pattern": b("1"),

	"client.Observer.Call": func(ctx context.Context, _ client.Call) (context.Context, func(error)) {
		callbacks.Store("Call", true)
		return ctx, nil
	},
	"client.Observer.Attempt": observeAttempt,

	"client.Options.Metas":          []string{"127.0.0.1:9999"}, // of the network in memory
	"client.Options.Sites":          []client.Site{{Metas: []string{"127.0.0.1:9999"}}},
	"client.Options.OnMove":         func(client.Move) { callbacks.Store("OnMove", true) },
	"client.Options.Timeout":        time.Millisecond,
	"client.Options.AttemptTimeout": 5 * time.Second,
	"client.Options.DialTimeout":    time.Millisecond,
	"client.Options.RepeatUnknown":  true,
	"client.Options.LeasedReads":    true,
	"client.Options.BatchParallel":  1,
	"client.Options.Dial":           func(context.Context, string) (net.Conn, error) { return nil, errSample },
	"client.Options.TLS":            func() (*tls.Config, error) { return nil, errSample },
	"client.Options.Token":          func() (string, error) { return "", errSample },
	"client.Options.Logger":         slog.New(slog.NewTextHandler(logged{}, &slog.HandlerOptions{Level: slog.LevelDebug})),
	"client.Options.Observer":       client.Observer{Attempt: observeAttempt},

	"client.ReadOptions.MaxRows":  2,
	"client.ReadOptions.MaxBytes": 1,
	"client.ReadOptions.NoValues": true,
	"client.ReadOptions.Reverse":  true,

	"client.Row.HashKey": b("other"),
	"client.Row.SortKey": b("other"),
	"client.Row.Value":   b("other"),
	"client.Row.Expires": tomorrow,

	"client.ScanOptions.HashKeys":  client.Filter{Kind: client.Suffix, Pattern: b("1")},
	"client.ScanOptions.SortKeys":  client.Filter{Kind: client.Suffix, Pattern: b("1")},
	"client.ScanOptions.BatchRows": 1,
	"client.ScanOptions.NoValues":  true,
	"client.ScanOptions.WithTTL":   true,
	"client.ScanOptions.FirstRows": true,
	"client.ScanOptions.Parallel":  4,

	"client.Selection.SortKeys":       bs("s3"),
	"client.Selection.First":          1,
	"client.Selection.NoValues":       true,
	"client.Selection.UntilPermanent": true,
	"client.Selection.Expiries":       true,

	"client.Site.Name":       "other",
	"client.Site.Metas":      []string{"127.0.0.1:9999"},
	"client.Site.TLS":        func() (*tls.Config, error) { return nil, errSample },
	"client.Site.Token":      func() (string, error) { return "", errSample },
	"client.Site.TableNames": map[string]string{"t": "places"},

	"client.SortKeyRange.Start":          b("s1"),
	"client.SortKeyRange.Stop":           b("s2"),
	"client.SortKeyRange.StartExclusive": true,
	"client.SortKeyRange.StopInclusive":  true,
	"client.SortKeyRange.Filter":         client.Filter{Kind: client.Suffix, Pattern: b("1")},

	"client.TableSpec.Partitions":  4,
	"client.TableSpec.Replicas":    1,
	"client.TableSpec.Envs":        map[string]string{"default_ttl": "60"},
	"client.TableSpec.IfNotExists": true,

	"geo.Options.Level":             10,
	"geo.Options.LatField":          1,
	"geo.Options.LngField":          1,
	"geo.Options.EarthRadiusMeters": 1e6,
	"geo.Options.MaxResults":        1,

	"geo.Point.Lat": 40.0002,
	"geo.Point.Lng": 30.0002,

	"geo.Query.Center":       geo.Point{},
	"geo.Query.RadiusMeters": 1.0,
	"geo.Query.Order":        geo.Farthest,
	"geo.Query.Limit":        1,
	"geo.Query.SortKey":      b("a"),

	"geo.RepairOptions.DryRun": true,

	"geo.SetOptions.If":  client.CheckPresent,
	"geo.SetOptions.TTL": time.Hour,

	"lock.Options.TTL": time.Minute,
}

// writeOptions has a sample of each function that returns a WriteOption.
var writeOptions = map[string]client.WriteOption{
	"WithTTL":     client.WithTTL(time.Minute),
	"WithExpiry":  client.WithExpiry(tomorrow),
	"ClearTTL":    client.ClearTTL(),
	"OnlyDecimal": client.OnlyDecimal(),
}

func observeAttempt(context.Context, client.Attempt) { callbacks.Store("Attempt", true) }

type logged struct{}

func (logged) Write(p []byte) (int, error) {
	callbacks.Store("Logger", true)
	return len(p), nil
}

func optionCases() []optionCase {
	return slices.Concat(readCases(), scanCases(), writeCases(), updateCases(), clientCases(), geoCases(), lockCases())
}

var (
	h0, s0    = b("h0"), b("s0")
	someKeys  = client.SortKeyRange{Start: s0, Stop: b("s3")}
	threeRows = client.ReadOptions{MaxRows: 3} // of four, so that Reverse matters
)

// reader is what Table and StaleReader have in common.
type reader interface {
	MultiGet(context.Context, []byte, [][]byte, client.ReadOptions) ([]client.KeyValue, bool, error)
	MultiGetRange(context.Context, []byte, client.SortKeyRange, client.ReadOptions) ([]client.KeyValue, bool, error)
}

func readCases() (all []optionCase) {
	for name, of := range map[string]func(*world) reader{
		"Table":       func(w *world) reader { return w.table },
		"StaleReader": func(w *world) reader { return w.table.Stale() },
	} {
		all = append(all,
			takes(name+".MultiGet", threeRows, func(w *world, o client.ReadOptions) any {
				return w.results(of(w).MultiGet(w.ctx, h0, bs("s0", "s1", "s2", "s3"), o))
			}),
			takes(name+".MultiGetRange", threeRows, func(w *world, o client.ReadOptions) any {
				return w.results(of(w).MultiGetRange(w.ctx, h0, client.SortKeyRange{}, o))
			}),
			takes(name+".MultiGetRange", someKeys, func(w *world, r client.SortKeyRange) any {
				return w.results(of(w).MultiGetRange(w.ctx, h0, r, client.ReadOptions{}))
			}))
	}
	return append(all,
		takes("Table.Range", client.ReadOptions{}, func(w *world, o client.ReadOptions) any {
			return w.ranged(w.table.Range(w.ctx, h0, client.SortKeyRange{}, o))
		}).pacedBy("MaxRows", "MaxBytes"), // which is why it is deprecated
		takes("Table.ReadRange", client.ReadOptions{}, func(w *world, o client.ReadOptions) any {
			return w.ranged(w.table.ReadRange(w.ctx, h0, client.SortKeyRange{}, o))
		}),
		takes("Table.ReadRange", someKeys, func(w *world, r client.SortKeyRange) any {
			return w.ranged(w.table.ReadRange(w.ctx, h0, r, client.ReadOptions{}))
		}),
		takes("Table.Range", someKeys, func(w *world, r client.SortKeyRange) any {
			return w.ranged(w.table.Range(w.ctx, h0, r, client.ReadOptions{}))
		}))
}

func scanCases() []optionCase {
	const sequential = "it is an upper limit, and the method reads one partition at a time"
	var none client.ScanOptions
	return []optionCase{
		takes("Table.Scan", someKeys, func(w *world, r client.SortKeyRange) any { return w.scanned(w.table.Scan(w.ctx, h0, r, none)) }),
		takes("Table.Scan", none, func(w *world, o client.ScanOptions) any {
			return w.scanned(w.table.Scan(w.ctx, h0, someKeys, o))
		}).except(sequential, "Parallel"),
		takes("Table.ScanAll", none, func(w *world, o client.ScanOptions) any { return w.scanned(w.table.ScanAll(w.ctx, o)) }),
		takes("Table.ScanHashKeys", none, func(w *world, o client.ScanOptions) any {
			return w.scanned(w.table.ScanHashKeys(w.ctx, h0, b("h5"), o))
		}),
		takes("Table.ScanSplits", none, func(w *world, o client.ScanOptions) any {
			return w.scanned(w.table.ScanSplits(w.ctx, 2, o)...)
		}).except(sequential, "Parallel"),
		takes("Table.Count", none, func(w *world, o client.ScanOptions) any {
			return w.results(w.table.Count(w.ctx, o))
		}).except("a count returns no rows", "NoValues", "WithTTL"),
		takes("Table.ScanPage", none, func(w *world, o client.ScanOptions) any {
			return w.paged(func(cursor uint64) ([]client.Row, uint64, error) { return w.table.ScanPage(w.ctx, cursor, o) })
		}).except(sequential, "Parallel"),
		takes("Table.ScanFrom", none, func(w *world, o client.ScanOptions) any {
			return w.results(pagesFrom(w.ctx, w.table, "", o))
		}).except(sequential, "Parallel"),
		takes("Table.HashKeyPage", none, func(w *world, o client.ScanOptions) any {
			return w.paged(func(cursor uint64) ([]client.Row, uint64, error) { return w.table.HashKeyPage(w.ctx, h0, cursor, o) })
		}).except(sequential, "Parallel"),
	}
}

func (w *world) paged(page func(cursor uint64) ([]client.Row, uint64, error)) string {
	var all []client.Row
	for cursor := uint64(0); ; {
		rows, next, err := page(cursor)
		all = append(all, rows...)
		if err != nil || next == 0 {
			return w.results(all, err)
		}
		cursor = next
	}
}

func writeCases() []optionCase {
	type options = []client.WriteOption
	expiring := options{client.WithTTL(2 * time.Hour)} // so that ClearTTL matters
	padded := b("011")                                 // and OnlyDecimal
	all := []optionCase{
		takes("Table.Set", expiring, func(w *world, o options) any { return w.results(w.table.Set(w.ctx, h0, s0, padded, o...)) }),
		takes("Table.MultiSet", expiring, func(w *world, o options) any {
			return w.results(w.table.MultiSet(w.ctx, h0, []client.KeyValue{{Value: b("1")}, {SortKey: s0, Value: padded}}, o...))
		}),
		takes("Table.BatchSet", expiring, func(w *world, o options) any {
			return w.results(w.table.BatchSet(w.ctx, []client.Row{{HashKey: h0, Value: padded}}, o...))
		}),
		takes("Table.BatchSet", client.Row{HashKey: h0, SortKey: s0}, func(w *world, row client.Row) any {
			return w.results(w.table.BatchSet(w.ctx, []client.Row{{HashKey: h0, SortKey: b("s1")}, row}))
		}),
		takes("Table.Incr", expiring, func(w *world, o options) any { return w.results(w.table.Incr(w.ctx, h0, s0, 1, o...)) }),
		takes("Table.IncrShare", expiring, func(w *world, o options) any {
			w.arrange(func() {
				share, err := w.table.IncrShare(w.ctx, h0, s0, 1)
				must(w.t, errors.Join(err, w.table.Set(w.ctx, h0, b("s0"+share), padded)))
			})
			return w.results(w.table.IncrShare(w.ctx, h0, s0, 1, o...))
		}),
		takes("Table.CheckAndSet", expiring, func(w *world, o options) any {
			return w.results(w.table.CheckAndSet(w.ctx, h0, client.Check{}, s0, padded, o...))
		}),
		takes("client.PutRow", expiring, func(w *world, o options) any {
			return w.results(w.table.CheckAndMutate(w.ctx, h0, client.Check{}, []client.Mutation{client.PutRow(s0, padded, o...)}))
		}),
		takes("Table.DeleteRange", someKeys, func(w *world, r client.SortKeyRange) any { return w.results(w.table.DeleteRange(w.ctx, h0, r)) }),
	}
	for _, check := range []client.Check{
		{SortKey: s0, Type: client.CheckPresent},
		{SortKey: s0, Type: client.CheckNotEmpty},
		{SortKey: s0, Type: client.CheckBytesEqual, Operand: b("010")},
		{SortKey: s0},
	} {
		for _, c := range []optionCase{
			takes("Table.CheckAndSet", check, func(w *world, c client.Check) any {
				return w.results(w.table.CheckAndSet(w.ctx, h0, c, s0, padded))
			}),
			takes("Table.CheckAndMutate", check, func(w *world, c client.Check) any {
				return w.results(w.table.CheckAndMutate(w.ctx, h0, c, []client.Mutation{client.DeleteRow(s0)}))
			}),
		} {
			if check.Type == client.CheckAlways {
				c = c.except("CheckAlways holds for every row", "SortKey")
			} else if check.Operand == nil {
				c = c.except("the type says that no value is compared", "Operand")
			}
			all = append(all, c)
		}
	}
	return all
}

func updateCases() []optionCase {
	change := func(w *world, c client.Change) any {
		return w.results(w.table.UpdateRows(w.ctx, h0, client.Selection{First: 4}, func(client.Selected) ([]client.Change, error) {
			return []client.Change{c}, nil
		}))
	}
	return []optionCase{
		takes("Table.Update", client.Current{Value: b("new")}, func(w *world, c client.Current) any {
			return w.results(w.table.Update(w.ctx, h0, s0, func(row *client.Current) (bool, error) {
				*row = c
				return true, nil
			}))
		}).except("it only informs the callback", "Version", "Now"),
		takes("Table.UpdateRows", client.Selection{First: 3}, func(w *world, s client.Selection) any {
			var found client.Selected
			err := w.table.UpdateRows(w.ctx, h0, s, func(selected client.Selected) ([]client.Change, error) {
				found = selected
				return nil, nil
			})
			return w.results(found, err)
		}),
		takes("Table.UpdateRows", client.Change{SortKey: s0}, change),
		takes("Table.UpdateRows", client.Change{SortKey: s0, Value: b("new")}, change),
		takes("Table.UpdateRows", client.Change{SortKey: s0, OnlyExpiry: true}, change).except("it is already set", "OnlyExpiry"),
	}
}

func clientCases() []optionCase {
	return []optionCase{
		takes("Client.CreateTable", client.TableSpec{Partitions: 2}, func(w *world, spec client.TableSpec) any {
			_, first := w.client.CreateTable(w.ctx, "new", spec)
			_, second := w.client.CreateTable(w.ctx, "new", spec)
			info, err := w.client.TableInfo(w.ctx, "new")
			return w.results(info, first, second, err)
		}),
		takes("Client.DropTable", client.DropOptions{}, func(w *world, o client.DropOptions) any {
			must(w.t, w.cluster.CreateTable("old", 2))
			return w.results(w.client.DropTable(w.ctx, "old", o), w.client.DropTable(w.ctx, "old", o)) + w.results(w.client.Tables(w.ctx))
		}),
		takes("client.Open", client.Options{}, useCluster).except("a table of one cluster does not move", "OnMove"),
		takes("client.Open", client.Options{Sites: make([]client.Site, 2)}, useSites).
			except("the case without Sites covers it", "AttemptTimeout", "RepeatUnknown", "LeasedReads", "BatchParallel"),
	}
}

// connect opens the table "t" with another client, whose connections take a while to establish. It
// adds the bytes that the client sends to nodes to sent.
func (w *world) connect(o client.Options, sent *atomic.Int64) (*client.Table, error) {
	if o.Dial == nil {
		o.Dial = func(ctx context.Context, addr string) (net.Conn, error) {
			select {
			case <-time.After(10 * time.Millisecond):
			case <-ctx.Done():
				return nil, ctx.Err()
			}
			conn, err := w.dial(ctx, addr)
			if err == nil && slices.Contains(w.cluster.Nodes(), addr) {
				conn = countedConn{conn, sent}
			}
			return conn, err
		}
	}
	c, err := client.Open(w.ctx, o)
	if err != nil {
		return nil, err
	}
	w.t.Cleanup(func() { must(w.t, c.Close()) })
	return c.Table(w.ctx, "t")
}

type countedConn struct {
	net.Conn
	sent *atomic.Int64
}

func (c countedConn) Write(p []byte) (int, error) {
	c.sent.Add(int64(len(p)))
	return c.Conn.Write(p)
}

// useCluster reads and writes, at first undisturbed, and then with one lost response for each.
func useCluster(w *world, o client.Options) any {
	if o.Metas == nil {
		o.Metas = w.cluster.Metas()
	}
	var sent atomic.Int64
	table, err := w.connect(o, &sent)
	if err != nil {
		return w.results(err)
	}
	result := w.results(table.Get(w.ctx, h0, s0))
	result += w.results(sent.Load(), table.BatchDelete(w.ctx, make([]client.Key, 4)))
	var reads, writes atomic.Int32
	w.cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		return clienttest.Action{Silent: r.Name == wire.RPCGet && reads.Add(1) == 1, Cut: r.Name == wire.RPCPut && writes.Add(1) == 1}
	})
	began := time.Now()
	result += w.results(table.Get(w.ctx, h0, s0))
	return result + w.results(time.Since(began).Round(time.Second), errors.Is(table.Set(w.ctx, h0, s0, nil), client.ErrOutcomeUnknown))
}

// useSites writes before and after a switchover.
func useSites(w *world, o client.Options) any {
	west, err := clienttest.Start(clienttest.Options{Listen: w.listen})
	must(w.t, err)
	w.t.Cleanup(west.Close)
	must(w.t, west.CreateTable("t", 2))
	sites := &pair{sites: [2]*clienttest.Cluster{w.cluster, west}}
	sites.set(0, wire.SiteWriter, wire.SitePeer{})
	sites.set(1, wire.SiteStandby, wire.SitePeer{})
	o.Sites = slices.Clone(o.Sites)
	for i := range o.Sites {
		if o.Sites[i].Metas == nil {
			o.Sites[i].Metas = sites.sites[i].Metas()
		}
	}
	table, err := w.connect(o, new(atomic.Int64))
	if err != nil {
		return w.results(err)
	}
	first := table.Set(w.ctx, h0, s0, nil)
	at, _ := table.Locate(w.ctx)
	sites.set(0, wire.SitePaused, wire.SitePeer{})
	sites.set(1, wire.SitePromoted, wire.SitePeer{})
	return w.results(first, at.Site, table.Set(w.ctx, h0, s0, nil), west.Rows("t"))
}

func geoCases() []optionCase {
	near := geo.Query{Center: geo.Point{Lat: 40, Lng: 30}, RadiusMeters: 100}
	// fill indexes two places. Their values have a position in the first two fields too.
	fill := func(w *world, o geo.Options) (x *geo.Index) {
		w.arrange(func() {
			var err error
			x, err = geo.New(w.open("places"), w.open("index"), o)
			must(w.t, err)
			for name, value := range map[string]string{"a": "1|2|||30|40", "b": "1|2|||30|40.0005"} {
				_, err := x.Set(w.ctx, client.Key{HashKey: b(name), SortKey: b(name)}, b(value), geo.SetOptions{})
				must(w.t, err)
			}
		})
		return x
	}
	return []optionCase{
		takes("geo.New", geo.Options{}, func(w *world, o geo.Options) any { return w.results(fill(w, o).Search(w.ctx, near)) }),
		takes("geo.Index.Search", near, func(w *world, q geo.Query) any { return w.results(fill(w, geo.Options{}).Search(w.ctx, q)) }),
		takes("geo.Index.Set", geo.SetOptions{}, func(w *world, o geo.SetOptions) any {
			return w.results(fill(w, geo.Options{}).Set(w.ctx, client.Key{HashKey: b("c")}, b("||||30|40"), o))
		}),
		takes("geo.Index.Repair", geo.RepairOptions{}, func(w *world, o geo.RepairOptions) any {
			x := fill(w, geo.Options{})
			w.arrange(func() { must(w.t, w.open("places").Delete(w.ctx, b("a"), b("a"))) })
			return w.results(x.Repair(w.ctx, o))
		}),
	}
}

func lockCases() (all []optionCase) {
	for name, acquire := range map[string]func(context.Context, *client.Table, []byte, lock.Options) (*lock.Lock, error){
		"lock.Acquire": lock.Acquire, "lock.TryAcquire": lock.TryAcquire,
	} {
		all = append(all, takes(name, lock.Options{}, func(w *world, o lock.Options) any {
			l, err := acquire(w.ctx, w.table, h0, o)
			must(w.t, err)
			var state struct {
				UntilMicros int64 `json:"until_us"`
			}
			value, err := w.table.Get(w.ctx, h0, b("lock"))
			must(w.t, errors.Join(err, json.Unmarshal(value, &state), l.Release(w.ctx), w.table.Delete(w.ctx, h0, b("lock"))))
			return state
		}))
	}
	return all
}
