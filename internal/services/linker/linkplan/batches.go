package linkplan

import (
	"context"
	"encoding/json"
	"slices"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
)

// batches divides a set with a pair into requests that fit the API. Each has the pair, so it may change its links.
func batches(set admin.LinkSet) []admin.LinkSet {
	if body, _ := json.Marshal(set); set.Pair == nil || len(set.Links) < 2 || len(body) < routes.MaxBodyBytes*3/4 {
		return []admin.LinkSet{set}
	}
	rest, half := set, len(set.Links)/2
	set.Links, rest.Links, rest.Feeds = set.Links[:half], set.Links[half:], nil
	return append(batches(set), batches(rest)...)
}

// apply sends a set to the cluster. After an error, applying it again does the rest.
func (s *site) apply(ctx context.Context, set admin.LinkSet) (all []admin.LinkChange, _ error) {
	for _, batch := range batches(set) {
		changes, err := s.control.ApplyLinks(ctx, batch)
		if err != nil {
			return all, err
		}
		all = append(all, slices.DeleteFunc(changes, func(c admin.LinkChange) bool { return slices.Contains(all, c) })...)
	}
	return all, nil
}
