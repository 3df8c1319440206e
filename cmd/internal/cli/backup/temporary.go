package backup

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
)

// temporariesShown is how many kept temporary files the text output of gc names.
const temporariesShown = 10

// sweptTemporaries is what gc did with the temporary files of a folder.
type sweptTemporaries struct {
	Removed int      `json:"removed"`
	Kept    []string `json:"kept,omitempty"` // URLs of those that are too young
}

// sweepTemporaries removes the temporary files that have reached an age, or all of them for age 0.
func sweepTemporaries(ctx context.Context, files blob.Store, age time.Duration, dryRun bool) (sweptTemporaries, error) {
	var result sweptTemporaries
	folder, ok := files.(blob.TemporaryStore)
	if !ok {
		return result, nil
	}
	all, err := folder.Temporaries(ctx)
	if err != nil {
		return result, err
	}
	for _, info := range all {
		if age > 0 && time.Since(info.Modified) < age {
			result.Kept = append(result.Kept, files.String()+"/"+info.Name)
			continue
		}
		if !dryRun {
			if err := folder.RemoveTemporary(ctx, info.Name); err != nil {
				return result, err
			}
		}
		result.Removed++
	}
	return result, nil
}

func (s sweptTemporaries) note() string {
	if len(s.Kept) == 0 {
		return ""
	}
	names := strings.Join(s.Kept[:min(len(s.Kept), temporariesShown)], "\n  ")
	if len(s.Kept) > temporariesShown {
		names += "\n  (-o json lists all)"
	}
	return fmt.Sprintf("Recent temporary files (%d) are kept, as they may be in use. On HDFS each open one holds a whole "+
		"block of quota. If their writers were killed, run this again with --tmp-age 0:\n  %s", len(s.Kept), names)
}
