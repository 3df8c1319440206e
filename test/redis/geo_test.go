package redis

import (
	"cmp"
	"fmt"
	"math"
	"math/rand/v2"
	"slices"
	"strings"
	"testing"

	goredis "github.com/redis/go-redis/v9"

	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/harness"
)

const geoEdgeCases = `
	GEOADD s 13.361389 38.115556 Palermo 15.087269 37.502669 Catania; GEOADD other 13.4 38.1 Palermo
	GEOADD s 1 1 x 2 2 x; GEOADD s CH 2 2 x 3 3 y; GEOADD s CH 4 4 x; GEOADD s NX CH 5 5 x; GEOADD s XX 6 6 z
	GEOPOS s x z Palermo; GEOPOS s; GEOPOS none x; ZREM s x y y z; GEOPOS s x
	GEOADD s 1 1; GEOADD s 1 1 x 2; GEOADD s NX XX 1 1 x; GEOADD s 1 1 x 181 0 y; GEOADD s 0 91 x; GEOADD s a 1 x
	GEOADD s nan 1 x; GEOPOS s x
	GEODIST s Palermo Catania; GEODIST s Palermo Catania KM; GEODIST s Palermo Catania mi; GEODIST s Palermo Palermo
	GEODIST s Palermo x; GEODIST none a b; GEODIST s Palermo Catania yd; GEODIST s Palermo Catania m m
	GEORADIUS s 15 37 200 km WITHDIST WITHCOORD ASC; GEORADIUS s 15 37 200 km DESC; GEORADIUS_RO s 15 37 100 km
	GEORADIUS s 15 37 200 km COUNT 1; GEORADIUS s 15 37 200 km COUNT 1 DESC WITHCOORD
	GEORADIUS s 15 37 200 mi COUNT 5 ANY DESC
	GEORADIUS none 15 37 200 km; GEORADIUS other 15 37 700000 ft; GEORADIUS s 15 37 0 m
	GEORADIUS s 15 37 -1 m; GEORADIUS s 15 37 x m; GEORADIUS s 15 37 1 yd; GEORADIUS s 200 37 1 m; GEORADIUS s 15 37 1
	GEORADIUS s 15 37 1 m COUNT 0; GEORADIUS s 15 37 1 m COUNT x; GEORADIUS s 15 37 1 m COUNT; GEORADIUS s 15 37 1 m ANY
	GEORADIUSBYMEMBER s Palermo 200 km WITHDIST ASC; GEORADIUSBYMEMBER_RO s Catania 0 m; GEORADIUSBYMEMBER s x 1 m
	GEOSEARCH s ASC BYRADIUS 200 km WITHDIST FROMLONLAT 15 37
	GEOSEARCH s FROMMEMBER Palermo BYRADIUS 200 km DESC COUNT 1
	GEOSEARCH s FROMMEMBER Palermo FROMLONLAT 1 1 BYRADIUS 1 m; GEOSEARCH s FROMLONLAT 1 1 BYRADIUS 1 m NOPE
	ZREM s Palermo Catania; ZREM other Palermo
`

func (s servers) testGeoEdgeCases(t *testing.T) {
	for _, version := range []string{"2", "3"} {
		if err := s.compare(t, version, [][][]string{script(geoEdgeCases)}, nil); err != nil {
			t.Error(err)
		}
	}
}

// Redis rounds positions by up to 0.4 m, so only members within a metre of the edge may differ.
func (s servers) testRandomGeo(t *testing.T) {
	const members, searches = 400, 150
	seed := cmp.Or(*seedFlag, rand.Uint64())
	t.Logf("report: %d searches of %d members, seed %d", searches, members, seed)
	r, ctx := rand.New(rand.NewPCG(seed, 0)), t.Context()
	point := func() (lng, lat float64) {
		spread := math.Pow(10, 4*r.Float64()-3)
		lng = math.Remainder([]float64{2, 180}[r.IntN(2)]+spread*(r.Float64()-0.5), 360)
		return lng, 48 + spread*(r.Float64()-0.5)
	}
	redis, gateway := goRedis(t, goredis.Options{Addr: s.redis}), goRedis(t, goredis.Options{Addr: s.gateway})
	var added []*goredis.GeoLocation
	for i := range members * 3 / 2 { // the last ones move earlier ones
		lng, lat := point()
		added = append(added,
			&goredis.GeoLocation{Name: fmt.Sprint("member", i%members), Longitude: lng, Latitude: lat})
	}
	for _, c := range []*goredis.Client{redis, gateway} {
		if n, err := c.GeoAdd(ctx, "random", added...).Result(); n != members || err != nil {
			t.Fatalf("%v added %d members: %v", c, n, err)
		}
	}
	found := 0
	for range searches {
		lng, lat := point()
		q := &goredis.GeoSearchLocationQuery{WithDist: true}
		q.Longitude, q.Latitude, q.Radius, q.RadiusUnit = lng, lat, math.Pow(10, 1+5*r.Float64()), "m"
		got, err := gateway.GeoSearchLocation(ctx, "random", q).Result()
		testenv.Must(t, err)
		want, err := redis.GeoSearchLocation(ctx, "random", q).Result()
		testenv.Must(t, err)
		for _, sides := range [][2][]goredis.GeoLocation{{got, want}, {want, got}} {
			for _, m := range sides[0] {
				same := func(o goredis.GeoLocation) bool { return o.Name == m.Name && math.Abs(o.Dist-m.Dist) < 1 }
				if m.Dist < q.Radius-1 && !slices.ContainsFunc(sides[1], same) {
					t.Fatalf("%+v: only one has %+v; the gateway found %d, Redis %d", q, m, len(got), len(want))
				}
			}
		}
		found += len(got)
	}
	if found < searches {
		t.Errorf("the searches found only %d members", found)
	}
}

func testReindex(t *testing.T, s *harness.Cluster, addr string) {
	gateway := dial(t, addr, "2")
	search := func() string { return strings.Join(gateway.do(script(`GEORADIUS poles 0 90 1 m`))[0], " ") }
	pegasus(t, s, "kv", "set", "cache", "pole", "poles", "id|name|||0.000000|90.000000|note")
	for _, c := range []struct{ flags, want string }{{"--dry-run", "*0"}, {"", `*1 $"pole`}} {
		var done struct{ What string }
		testenv.Must(t, s.Run(t.Context(), &done,
			strings.Fields("redis reindex --table cache --geo-table cells "+c.flags)...))
		if got := search(); got != c.want || done.What != "add 1, correct 0 and remove 0 of the rows of geo index cells" {
			t.Errorf("after reindex %s, which says %q: found %s, want %s", c.flags, done.What, got, c.want)
		}
	}
}
