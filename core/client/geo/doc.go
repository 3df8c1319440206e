// Package geo indexes the rows of a Pegasus table by geographic position, and finds the rows within
// a radius of a point.
//
//	index, err := geo.New(places, placesIndex, geo.Options{})
//	value, err := index.Encode(geo.Point{Lat: 48.8584, Lng: 2.2945})
//	_, err = index.Set(ctx, client.Key{HashKey: []byte("tower")}, value, geo.SetOptions{})
//	near, err := index.Search(ctx, geo.Query{Center: geo.Point{Lat: 48.86, Lng: 2.29}, RadiusMeters: 500})
//
// # Tables
//
// An [Index] uses two tables, in the Apache Pegasus layout that docs/formats/geo.md describes. The
// data table has ordinary rows whose values contain a position. The index table has a copy of each
// row, keyed by the S2 cell of that position. No write is atomic across two tables, so the data
// table is authoritative, and an index row is only a hint.
//
// # Consistency
//
// (geo.G1) A search returns a row at most once, and only with a value that the row had during the
// search and that is within the radius. The search reads each candidate from the data table, so
// stale index rows cost time but are never returned.
//
// (geo.G2) A search returns every row within the radius whose last write succeeded before the
// search began, up to its limit, unless that row is written during the search.
//
// (geo.G3) When all writes of a row have returned without an error, the row has exactly one index
// row. Each change of a data row or an index row is followed by a comparison of the two, so the
// last concurrent writer leaves them in agreement.
//
// A writer that fails or crashes usually leaves at worst a stale index row, because it adds the new
// index row first and removes the old one last. If it was racing with another writer of the same
// row, or with a repair, it can also leave that row unindexed. [Index.Repair] corrects both.
package geo
