package remote

import (
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/core/blob"
	"github.com/pegasuskv/pegasus/internal/services/storage/s3"
)

func TestOnlyTheSourcesOfAMergeAreLeftOut(t *testing.T) {
	segment := func(name string, bytes, storedMinute, deletedMinute int64) s3.Original {
		name = "20270101T00000" + name[:1] + ".000000Z_20270101T00000" + name[2:3] + ".000000Z" + name[3:]
		o := s3.Original{Info: blob.Info{Name: "archive/1/20270101/" + name + "-0123456789abcdef.log", Bytes: bytes, Modified: time.Unix(60*storedMinute, 0)}}
		if deletedMinute != 0 {
			o.Deleted = time.Unix(60*deletedMinute, 0)
		}
		return o
	}
	merged := segment("7_2-n0", 1, 100, 110)
	for what, f := range map[string]s3.Original{
		"source":             segment("4_3-n1", 1, 10, 110),
		"visible":            segment("4_3-n1", 1, 10, 0),
		"deleted before":     segment("4_3-n1", 1, 10, 90),
		"deleted long after": segment("4_3-n1", 1, 10, 200),
		"stored after":       segment("4_3-n1", 1, 105, 110),
		"large":              segment("4_3-n1", maxSourceBytes, 10, 110),
		"begins earlier":     segment("4_1-n1", 1, 10, 110),
		"ends later":         segment("8_3-n1", 1, 10, 110),
	} {
		files := []s3.Original{f, merged}
		if left := withoutSources(files, mergedSegments(files)); (len(left) == 1) != (what == "source") {
			t.Errorf("%s: %v are left", what, left)
		}
	}
}
