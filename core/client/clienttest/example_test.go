package clienttest_test

import (
	"context"
	"errors"
	"fmt"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
)

func check(err error) {
	if err != nil {
		panic(err)
	}
}

func Example() {
	cluster, err := clienttest.Start(clienttest.Options{})
	check(err)
	defer cluster.Close()
	check(cluster.CreateTable("users", 8))

	ctx := context.Background()
	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas()})
	check(err)
	defer c.Close()
	users, err := c.Table(ctx, "users")
	check(err)

	check(users.Set(ctx, []byte("alice"), []byte("name"), []byte("Alice")))
	fmt.Println("rows:", cluster.Rows("users"))
	// Output:
	// rows: 1
}

// This example loses the response to a write, so the client cannot know that it was applied.
func ExampleCluster_SetFault() {
	cluster, err := clienttest.Start(clienttest.Options{})
	check(err)
	defer cluster.Close()
	ctx := context.Background()
	c, err := client.Open(ctx, client.Options{Metas: cluster.Metas()})
	check(err)
	defer c.Close()
	pages, err := c.CreateTable(ctx, "pages", client.TableSpec{Partitions: 8})
	check(err)

	cluster.SetFault(func(r clienttest.Request) clienttest.Action {
		if r.Meta {
			return clienttest.Action{}
		}
		return clienttest.CutAfter
	})
	_, err = pages.Incr(ctx, []byte("home"), []byte("views"), 1)
	fmt.Println("outcome unknown:", errors.Is(err, client.ErrOutcomeUnknown))

	cluster.SetFault(nil)
	views, err := pages.Get(ctx, []byte("home"), []byte("views"))
	check(err)
	fmt.Printf("views: %s\n", views)
	// Output:
	// outcome unknown: true
	// views: 1
}
