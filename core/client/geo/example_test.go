package geo_test

import (
	"context"
	"fmt"
	"log"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/core/client/clienttest"
	"github.com/pegasuskv/pegasus/core/client/geo"
)

func check[T any](v T, err error) T {
	if err != nil {
		log.Fatal(err)
	}
	return v
}

func Example() {
	ctx := context.Background()
	cluster := check(clienttest.Start(clienttest.Options{}))
	defer cluster.Close()
	c := check(client.Open(ctx, client.Options{Metas: cluster.Metas()}))
	defer c.Close()
	places := check(c.CreateTable(ctx, "places", client.TableSpec{Partitions: 8}))
	placesIndex := check(c.CreateTable(ctx, "places_index", client.TableSpec{Partitions: 8}))

	index := check(geo.New(places, placesIndex, geo.Options{}))
	sights := map[string]geo.Point{"tower": {Lat: 48.8584, Lng: 2.2945}, "louvre": {Lat: 48.8606, Lng: 2.3376}}
	for name, p := range sights {
		check(index.Set(ctx, client.Key{HashKey: []byte(name)}, check(index.Encode(p)), geo.SetOptions{}))
	}
	query := geo.Query{Center: geo.Point{Lat: 48.8530, Lng: 2.3499}, RadiusMeters: 5000}
	for _, r := range check(index.Search(ctx, query)) {
		fmt.Printf("%s %.1f km\n", r.HashKey, r.DistanceMeters/1000)
	}
	// Output:
	// louvre 1.2 km
	// tower 4.1 km
}
