package linker

import (
	"strings"

	"github.com/pegasuskv/pegasus/backup/archive"
	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/stream"
)

// archives returns the log archives of a partition, from which another stream can catch up.
func (l *Linker) archives(other string, source stream.Source) (list []stream.Archive) {
	for _, w := range l.wanted(source.Table) {
		if strings.HasPrefix(w.Name, archive.StreamPrefix) {
			list = append(list, l.archive.Past(other, w, source))
		}
	}
	return list
}

// destination is archive.Options.Identity.
func (l *Linker) destination(table int32, name string) string {
	return destinationOf(findStream(l.Tables(), table, name), findStream(*l.firstTables.Load(), table, name))
}

// destinationOf is given a stream as it is, and as it was when this node started; either may be nil.
// A leader of an earlier release records no destination. What it has started since may create its
// folder, and what is older has written to one.
func destinationOf(now, first *metaapi.Stream) string {
	switch {
	case now == nil:
		return ""
	case now.Undecided():
		return archive.AnyFolder + now.Destination
	case now.Destination == "" && first != nil && first.Generation == now.Generation:
		return archive.UsedFolder
	}
	return now.Destination
}

func findStream(tables []metaapi.Table, table int32, name string) *metaapi.Stream {
	for _, t := range tables {
		for i := range t.Streams {
			if t.ID == table && t.Streams[i].Name == name {
				return &t.Streams[i]
			}
		}
	}
	return nil
}
