package engine

import (
	"github.com/pegasuskv/pegasus/core/keys"
	"github.com/pegasuskv/pegasus/internal/disk/damage"
	"github.com/pegasuskv/pegasus/internal/shared/salvage"
)

// ReadableApplied returns the newest position that can be read in a closed engine, which may be damaged.
// sure says that no unreadable block can have a later one.
func ReadableApplied(fs FS, dir string) (applied Applied, sure bool, _ error) {
	page, err := damage.ReadPage(fs, dir, salvage.Range{From: appliedKey, To: keys.Own(appliedName + "\x00")})
	if err != nil || len(page.Rows) == 0 {
		return applied, false, err
	}
	applied, err = parseApplied(page.Rows[0].Value)
	return applied, err == nil && !page.Rows[0].Unsure, nil
}
