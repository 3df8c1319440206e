package client_test

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
)

// exampleTable creates the table "example", and returns it with a function that drops it. It uses
// an in-memory cluster, unless PEGASUS_METAS lists the meta servers of a real one as
// "host:port,host:port".
func exampleTable() (*client.Table, func()) {
	stop := func() {}
	metas := realMetas()
	if len(metas) == 0 {
		cluster, err := clienttest.Start(clienttest.Options{})
		check(err)
		metas, stop = cluster.Metas(), cluster.Close
	}
	c, err := client.Open(context.Background(), client.Options{Metas: metas})
	check(err)
	ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
	defer cancel()
	table, err := c.CreateTable(ctx, "example", client.TableSpec{Partitions: 8, Replicas: min(3, nodes(c))})
	check(err)
	return table, func() {
		check(c.DropTable(context.Background(), "example", client.DropOptions{KeepData: time.Second}))
		check(c.Close())
		stop()
	}
}

func nodes(c *client.Client) int {
	all, err := c.Nodes(context.Background())
	check(err)
	return len(all)
}

// check panics on an error, to keep the examples short. Real programs should handle errors.
func check(err error) {
	if err != nil {
		panic(err)
	}
}

func Example() {
	cluster, err := clienttest.Start(clienttest.Options{}) // stands in for a real cluster
	check(err)
	defer cluster.Close()

	ctx, cancel := context.WithTimeout(context.Background(), 10*time.Second)
	defer cancel()
	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas()})
	check(err)
	defer c.Close()
	users, err := c.CreateTable(ctx, "users", client.TableSpec{Partitions: 8})
	check(err)

	check(users.Set(ctx, []byte("alice"), []byte("email"), []byte("alice@example.org"), client.WithTTL(24*time.Hour)))
	value, err := users.Get(ctx, []byte("alice"), []byte("email"))
	check(err)
	fmt.Printf("%s\n", value)

	_, err = users.Get(ctx, []byte("bob"), []byte("email"))
	fmt.Println(errors.Is(err, client.ErrNotFound))
	// Output:
	// alice@example.org
	// true
}

func ExampleClient_CreateTable() {
	cluster, err := clienttest.Start(clienttest.Options{})
	check(err)
	defer cluster.Close()
	ctx := context.Background()
	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas()})
	check(err)
	defer c.Close()

	table, err := c.CreateTable(ctx, "orders", client.TableSpec{Partitions: 8})
	check(err)
	fmt.Println(table.Name(), table.Partitions())

	_, err = c.CreateTable(ctx, "orders", client.TableSpec{Partitions: 8})
	fmt.Println("already exists:", errors.Is(err, client.ErrTableExists))
	// Output:
	// orders 8
	// already exists: true
}

func ExampleError() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	check(table.Set(ctx, []byte("alice"), []byte("name"), []byte("Alice")))

	_, err := table.Incr(ctx, []byte("alice"), []byte("name"), 1) // not a number
	fmt.Println(errors.Is(err, client.ErrInvalid))
	var detail *client.Error
	if errors.As(err, &detail) {
		fmt.Println(detail.Op, detail.Table, detail.Code)
	}
	// Output:
	// true
	// incr example STATUS_INVALID_ARGUMENT
}

func ExampleTable_Get() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	check(table.Set(ctx, []byte("alice"), []byte("email"), []byte("alice@example.org")))
	for _, user := range []string{"alice", "bob"} {
		value, err := table.Get(ctx, []byte(user), []byte("email"))
		if errors.Is(err, client.ErrNotFound) {
			fmt.Println(user, "has no email")
			continue
		}
		check(err)
		fmt.Printf("%s: %s\n", user, value)
	}
	// Output:
	// alice: alice@example.org
	// bob has no email
}

func ExampleTable_Set() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	user, token := []byte("alice"), []byte("token")

	check(table.Set(ctx, user, token, []byte("t-1"), client.WithTTL(time.Hour)))
	ttl, err := table.TTL(ctx, user, token)
	check(err)
	fmt.Println("expires in", ttl.Round(time.Minute))

	check(table.Set(ctx, user, token, []byte("t-2"))) // replaces the expiry too
	ttl, err = table.TTL(ctx, user, token)
	check(err)
	fmt.Println("never expires:", ttl == client.NoTTL)
	// Output:
	// expires in 1h0m0s
	// never expires: true
}

func ExampleTable_Delete() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	check(table.Set(ctx, []byte("alice"), []byte("token"), []byte("t-1")))
	check(table.Delete(ctx, []byte("alice"), []byte("token")))
	exists, err := table.Exists(ctx, []byte("alice"), []byte("token"))
	check(err)
	fmt.Println(exists)
	// Output:
	// false
}

func ExampleTable_MultiGet() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	check(table.MultiSet(ctx, []byte("alice"), []client.KeyValue{
		{SortKey: []byte("email"), Value: []byte("alice@example.org")},
		{SortKey: []byte("name"), Value: []byte("Alice")},
	}))
	sortKeys := [][]byte{[]byte("name"), []byte("phone"), []byte("email")}
	rows, complete, err := table.MultiGet(ctx, []byte("alice"), sortKeys, client.ReadOptions{})
	check(err)
	for _, row := range rows { // missing rows are omitted
		fmt.Printf("%s=%s\n", row.SortKey, row.Value)
	}
	fmt.Println("complete:", complete)
	// Output:
	// name=Alice
	// email=alice@example.org
	// complete: true
}

func ExampleTable_MultiSet() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	session := []byte("session-42")
	check(table.MultiSet(ctx, session, []client.KeyValue{ // a reader sees both rows or neither
		{SortKey: []byte("user"), Value: []byte("alice")},
		{SortKey: []byte("theme"), Value: []byte("dark")},
	}, client.WithTTL(30*time.Minute)))
	n, err := table.SortKeyCount(ctx, session)
	check(err)
	fmt.Println(n, "rows")
	// Output:
	// 2 rows
}

func ExampleTable_ReadRange() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	for i := range 50 {
		check(table.Set(ctx, []byte("inbox"), fmt.Appendf(nil, "%04d", i), fmt.Appendf(nil, "message %d", i)))
	}
	newest := client.ReadOptions{MaxRows: 3, Reverse: true}
	for row, err := range table.ReadRange(ctx, []byte("inbox"), client.SortKeyRange{}, newest) {
		check(err)
		fmt.Printf("%s: %s\n", row.SortKey, row.Value)
	}
	// Output:
	// 0049: message 49
	// 0048: message 48
	// 0047: message 47
}

func ExampleTable_Update() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	user, cart := []byte("alice"), []byte("cart")
	for _, item := range []string{"tea", "milk"} {
		// The function runs again if another client writes the row meanwhile.
		check(table.Update(ctx, user, cart, func(row *client.Current) (write bool, err error) {
			if row.Value == nil { // a new cart; an existing one keeps its expiry
				row.Expires = row.Now.Add(time.Hour)
			}
			row.Value = fmt.Appendf(row.Value, "[%s]", item)
			return true, nil
		}))
	}
	value, err := table.Get(ctx, user, cart)
	check(err)
	ttl, err := table.TTL(ctx, user, cart)
	check(err)
	fmt.Printf("%s expires in %s\n", value, ttl.Round(time.Minute))
	// Output:
	// [tea][milk] expires in 1h0m0s
}

func ExampleTable_UpdateRows() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	session, theme := []byte("session-42"), []byte("theme")
	check(table.Set(ctx, session, theme, []byte("dark"), client.WithTTL(time.Hour)))
	check(table.UpdateRows(ctx, session, client.Selection{SortKeys: [][]byte{theme}}, func(found client.Selected) ([]client.Change, error) {
		if len(found.Rows) == 0 {
			return nil, nil // the session has expired
		}
		return []client.Change{
			{SortKey: theme, Value: []byte("light"), KeepExpiry: true},
			{SortKey: []byte("previous theme"), Value: found.Rows[0].Value, Expires: found.Rows[0].Expires},
		}, nil
	}))
	for row, err := range table.Scan(ctx, session, client.SortKeyRange{}, client.ScanOptions{WithTTL: true}) {
		check(err)
		fmt.Printf("%s=%s for %s\n", row.SortKey, row.Value, time.Until(row.Expires).Round(time.Minute))
	}
	// Output:
	// previous theme=dark for 1h0m0s
	// theme=light for 1h0m0s
}

func ExampleTable_MultiGetRange() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	check(table.MultiSet(ctx, []byte("room-7"), []client.KeyValue{
		{SortKey: []byte("2026-01-01"), Value: []byte("free")},
		{SortKey: []byte("2026-01-02"), Value: []byte("taken")},
		{SortKey: []byte("2026-01-03"), Value: []byte("free")},
	}))
	rows, complete, err := table.MultiGetRange(ctx, []byte("room-7"),
		client.SortKeyRange{Start: []byte("2026-01-02")}, client.ReadOptions{MaxRows: 100})
	check(err)
	for _, row := range rows {
		fmt.Printf("%s %s\n", row.SortKey, row.Value)
	}
	fmt.Println("complete:", complete)
	// Output:
	// 2026-01-02 taken
	// 2026-01-03 free
	// complete: true
}

func ExampleTable_Incr() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	for range 3 {
		n, err := table.Incr(ctx, []byte("page"), []byte("views"), 10)
		switch {
		case errors.Is(err, client.ErrOutcomeUnknown):
			fmt.Println("counted or not: read it and decide")
		case err != nil:
			fmt.Println("not counted:", err)
		default:
			fmt.Println(n)
		}
	}
	// Output:
	// 10
	// 20
	// 30
}

func ExampleTable_CheckAndSet() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	lock := func(owner string) {
		held, err := table.CheckAndSet(ctx, []byte("job-1"),
			client.Check{SortKey: []byte("lock"), Type: client.CheckAbsent, ReturnValue: true},
			[]byte("lock"), []byte(owner), client.WithTTL(time.Minute))
		if errors.Is(err, client.ErrConditionFailed) {
			fmt.Printf("%s has to wait for %s\n", owner, held.Value)
			return
		}
		check(err)
		fmt.Printf("%s has the lock\n", owner)
	}
	lock("ann")
	lock("ben")
	// Output:
	// ann has the lock
	// ben has to wait for ann
}

func ExampleTable_CheckAndMutate() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	check(table.Set(ctx, []byte("order-9"), []byte("state"), []byte("open")))
	_, err := table.CheckAndMutate(ctx, []byte("order-9"),
		client.Check{SortKey: []byte("state"), Type: client.CheckBytesEqual, Operand: []byte("open")},
		[]client.Mutation{
			client.PutRow([]byte("state"), []byte("paid")),
			client.PutRow([]byte("receipt"), []byte("r-1")),
			client.DeleteRow([]byte("reminder")),
		})
	check(err)
	rows, _, err := table.MultiGet(ctx, []byte("order-9"), [][]byte{[]byte("state"), []byte("receipt")}, client.ReadOptions{})
	check(err)
	for _, row := range rows {
		fmt.Printf("%s=%s\n", row.SortKey, row.Value)
	}
	// Output:
	// state=paid
	// receipt=r-1
}

func ExampleTable_Scan() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	for i := range 5 {
		check(table.Set(ctx, []byte("log"), fmt.Appendf(nil, "%04d", i), fmt.Appendf(nil, "line %d", i)))
	}
	for row, err := range table.Scan(ctx, []byte("log"), client.SortKeyRange{Start: []byte("0001")}, client.ScanOptions{}) {
		check(err)
		if string(row.SortKey) == "0004" {
			break // also releases the scan on the server
		}
		fmt.Printf("%s\n", row.Value)
	}
	// Output:
	// line 1
	// line 2
	// line 3
}

func ExampleTable_ScanAll() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	for i := range 100 {
		check(table.Set(ctx, fmt.Appendf(nil, "user-%d", i), []byte("name"), []byte("x")))
	}
	n := 0
	for _, err := range table.ScanAll(ctx, client.ScanOptions{Parallel: 4, NoValues: true}) {
		check(err)
		n++
	}
	counted, err := table.Count(ctx, client.ScanOptions{Parallel: 4}) // counts on the servers
	check(err)
	fmt.Println(n, counted)
	// Output:
	// 100 100
}

func ExampleTable_BatchSet() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	rows := []client.Row{
		{HashKey: []byte("a"), SortKey: []byte("s"), Value: []byte("1")},
		{HashKey: []byte("b"), SortKey: []byte("s"), Value: []byte("2")},
	}
	err := table.BatchSet(ctx, rows)
	var failed *client.BatchError
	if errors.As(err, &failed) {
		for i, itemErr := range failed.Items {
			fmt.Println(i, itemErr) // nil for the rows that were written
		}
	}
	values, err := table.BatchGet(ctx, []client.Key{
		{HashKey: []byte("b"), SortKey: []byte("s")}, {HashKey: []byte("c"), SortKey: []byte("s")}, {HashKey: []byte("a"), SortKey: []byte("s")},
	})
	check(err)
	fmt.Printf("%s, there is no c: %v, %s\n", values[0], values[1] == nil, values[2])
	// Output:
	// 2, there is no c: true, 1
}

func ExampleTable_DeleteRange() {
	table, done := exampleTable()
	defer done()
	ctx := context.Background()
	for i := range 10 {
		check(table.Set(ctx, []byte("log"), fmt.Appendf(nil, "%04d", i), nil))
	}
	n, err := table.DeleteRange(ctx, []byte("log"), client.SortKeyRange{Stop: []byte("0006")})
	check(err)
	fmt.Println(n, "removed")
	n, err = table.DeleteHashKey(ctx, []byte("log"))
	check(err)
	fmt.Println(n, "removed")
	// Output:
	// 6 removed
	// 4 removed
}
