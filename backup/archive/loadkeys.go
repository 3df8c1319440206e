package archive

import (
	"context"
	"errors"
	"io/fs"
	"time"
)

// LoadKeys is Keys for the files of archived bulk loads. Those do not name their key, so the planner's
// store must have it; the files of other keys are only counted.
func (p *Planner) LoadKeys(ctx context.Context) (keys map[string]time.Time, unknown int, _ error) {
	loads, err := listKept(ctx, p.store, 0)
	if err != nil {
		return nil, 0, err
	}
	keys = map[string]time.Time{}
	for _, l := range loads {
		kept, err := p.store.Kept(ctx, l.name)
		if errors.Is(err, fs.ErrNotExist) { // released since the listing
			continue
		}
		if err != nil {
			return nil, 0, err
		}
		for i := range kept.Files {
			if id, known := p.store.KeyOf(&kept.Files[i]); !known {
				unknown++
			} else if id != "" && l.at.Time().After(keys[id]) {
				keys[id] = l.at.Time()
			}
		}
	}
	return keys, unknown, nil
}
