package remote

import (
	"slices"
	"strings"
	"time"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/backup/store"
	"github.com/pegasuskv/pegasus/core/hlc"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

// rescue says when a view has a deleted file.
type rescue int

const (
	// never: pins, marks and notes of damage are deleted to withdraw them, and a bucket's default
	// retention locks them too.
	never rescue = iota
	whileLocked
	// always: an object is read only if another file names it, so its own lock is not worth a request.
	always
)

const manifestsFolder = "backups"

func rescueOf(name string) rescue {
	switch top, _, _ := strings.Cut(name, "/"); top {
	case store.ObjectFile(""):
		return always
	case store.RootFile, manifestsFolder, archive.Folder, store.KeptFolder, "names", "table-lists":
		return whileLocked
	}
	return never
}

// A merge takes segments below maxSourceBytes, and deletes them within mergeEnds of storing its result.
const (
	maxSourceBytes = 32 << 20
	mergeEnds      = time.Hour
)

// span is what a segment's name says.
type span struct {
	from, to hlc.Timestamp
	merged   bool
}

func spanOf(name string) (s span) {
	s.from, s.to, s.merged = archive.SpanOf(name)
	return s
}

func mergedSegments(files []s3.Original) []s3.Original {
	return slices.DeleteFunc(slices.Clone(files), func(f s3.Original) bool { return !spanOf(f.Name).merged })
}

// withoutSources removes from a folder's files the segments that were deleted for one of the merged
// ones. They stay locked, up to 43,200 a day for each table and node, and would cost requests each.
func withoutSources(files, merged []s3.Original) []s3.Original {
	spans := make([]span, len(merged))
	for i, m := range merged {
		spans[i] = spanOf(m.Name)
	}
	return slices.DeleteFunc(files, func(f s3.Original) bool {
		own := spanOf(f.Name)
		if f.Deleted.IsZero() || own.merged || f.Bytes >= maxSourceBytes {
			return false
		}
		for i, m := range merged {
			if spans[i].from <= own.from && own.to <= spans[i].to &&
				f.Modified.Before(m.Modified) && m.Modified.Before(f.Deleted) && f.Deleted.Sub(m.Modified) < mergeEnds {
				return true
			}
		}
		return false
	})
}
