// Failover-service is an HTTP service that stores orders, and keeps working when a site is lost.
//
//	PUT /orders/{id}  stores an order. An order never changes, so a caller may repeat the request.
//	GET /orders/{id}  returns an order, from a cache if possible.
//
// The script run, in this directory, starts two clusters for the service and kills the writer.
package main

import (
	"context"
	"flag"
	"log"
	"net/http"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
)

func main() {
	listen := flag.String("listen", "127.0.0.1:8080", "`address` of this service")
	var sites []client.Site
	flag.Func("cluster", "comma-separated `addresses` of a cluster's control plane; repeat for the other cluster",
		func(addresses string) error {
			// For a secured cluster, also set TLS: client.TLSFiles(...) and Token: client.TokenFile(...).
			sites = append(sites, client.Site{Metas: strings.Split(addresses, ",")})
			return nil
		})
	flag.Parse()
	log.SetFlags(0)
	log.Fatal(serve(context.Background(), *listen, sites))
}

func serve(ctx context.Context, address string, sites []client.Site) error {
	s := newService()
	c, err := client.Open(ctx, client.Options{Sites: sites, OnMove: s.onMove})
	if err != nil {
		return err
	}
	defer c.Close()
	if s.orders, err = c.Table(ctx, "orders"); err != nil {
		return err
	}
	server := http.Server{Addr: address, Handler: s.routes(), ReadTimeout: 10 * time.Second}
	return server.ListenAndServe()
}
