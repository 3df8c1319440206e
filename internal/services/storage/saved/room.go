package saved

import (
	"fmt"

	"github.com/pegasuskv/pegasus/core/export"
	"github.com/pegasuskv/pegasus/internal/basics/errcode"
)

// Room returns how many bytes may be written before the node refuses writes for lack of space.
type Room func() uint64

// ErrNoRoom is wrapped if saving rows would fill the disk. They are then not removed.
var ErrNoRoom = errcode.New(errcode.NoRoomToSave, "not enough free space to save rows")

const (
	// lineBytes bounds what a line has beside its keys and value.
	lineBytes = 240
	// clusterBytes bounds what each entry of Row.Replaces adds.
	clusterBytes = 40
	// spareBytes stay free, so that saved rows never stop the node's other tables.
	spareBytes = 32 << 20
)

// Check returns an error unless there is room for rows in a folder.
func (room Room) Check(dir string, rows []export.Row) error { return room.check(dir, rows, lineBytes) }

func (room Room) check(dir string, rows []export.Row, overheadBytes uint64) error {
	need := uint64(0)
	for i := range rows {
		need += uint64(len(rows[i].Key)+len(rows[i].Data))*4/3 + overheadBytes
	}
	if free := room(); free < need+spareBytes {
		return fmt.Errorf("%w in %s: %d bytes are free above the disk's reserve, and %d are needed", ErrNoRoom, dir, free, need+spareBytes)
	}
	return nil
}
