// Package geo finds rows by their position on Earth.
//
//	index, err := geo.New(places, placesIndex, geo.Options{})
//	value, err := index.Encode(geo.Point{Lat: 48.8584, Lng: 2.2945})
//	_, err = index.Set(ctx, client.Key{HashKey: []byte("tower")}, value, geo.SetOptions{})
//	near, err := index.Search(ctx, geo.Query{Center: geo.Point{Lat: 48.86, Lng: 2.29}, RadiusMeters: 500})
//
// It uses two tables, in the layout of Apache Pegasus that docs/formats/geo.md describes. The data
// table has ordinary rows whose values contain a position. The index table has a copy of each, under
// the S2 cell of that position. No write spans two tables, so the data table is the truth, and an
// index row is only a hint where to look.
//
// (geo.G1) A search returns a row at most once, and only with a value that the row had during the
// search and that is within the radius. It reads each candidate from the data table, so stale index
// rows cost time but are never returned.
//
// (geo.G2) A search returns every row within the radius whose last write succeeded before it began,
// up to its limit, unless that row is written during the search.
//
// (geo.G3) When all writes of a row have returned without an error, it has exactly one index row. Each
// change of a data row or an index row is followed by a comparison of the two, so whichever
// concurrent writer is last leaves them in agreement.
//
// A writer that fails or crashes usually leaves at worst a stale index row, because it adds the new
// index row first and removes the old one last. If it was racing with another writer of the same row,
// or with Repair, it can also leave that row without an index row. Repair corrects both.
package geo
