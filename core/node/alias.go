package node

import (
	"sync/atomic"

	"github.com/pegasuskv/pegasus/core/meta/metaapi"
	"github.com/pegasuskv/pegasus/core/rpc"
	"github.com/pegasuskv/pegasus/core/wire"
)

// aliases maps the wire.TableAlias of each linked table to its id.
type aliases struct {
	ids atomic.Pointer[map[int32]int32]
}

func (a *aliases) set(tables []metaapi.Table) {
	ids := map[int32]int32{}
	for i := range tables {
		if t := &tables[i]; t.Linked && t.Status != metaapi.TableDropped {
			alias := wire.TableAlias(t.Name)
			if _, taken := ids[alias]; taken {
				ids[alias] = alias // names with one checksum: neither is found
			} else {
				ids[alias] = t.ID
			}
		}
	}
	a.ids.Store(&ids)
}

type unaliasing struct {
	*aliases
	next rpc.Handler
}

// Unalias returns a handler that gives next the table's id in place of an alias. It must come before
// anything that looks at the id, such as authorization.
func (h *Handler) Unalias(next rpc.Handler) rpc.Handler { return unaliasing{&h.aliases, next} }

// Serve implements rpc.Handler.
func (u unaliasing) Serve(c *rpc.Conn, req *wire.Request) {
	if req.AppID >= wire.FirstAlias {
		if ids := u.ids.Load(); ids != nil && (*ids)[req.AppID] != 0 {
			req.AppID = (*ids)[req.AppID]
		}
	}
	u.next.Serve(c, req)
}
