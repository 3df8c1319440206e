package clitest

import (
	"cmp"
	"fmt"
	"maps"
	"net/http"
	"slices"
	"strconv"

	"github.com/pegasuskv/pegasus/core/wire"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/admin/routes"
	"github.com/pegasuskv/pegasus/internal/basics/access"
)

// addRefusals makes the fake refuse requests that contradict its state. The statuses and codes are
// those of the control plane, but the messages are not.
func (f *Fake) addRefusals() {
	refuse(f, admin.FinalizeRoute, func(_ routes.Request, q admin.Finalize) error {
		if u := f.upgrade(); q.Version < u.Version || q.Version > u.Newest {
			return invalid("cannot finalize version %d", q.Version)
		}
		return nil
	})
	refuse(f, admin.DrainRoute, func(r routes.Request, _ admin.Drain) error {
		_, absent := find(f.NodeList, "node", r.Name, func(n admin.Node) bool { return fmt.Sprint(n.ID) == r.Name })
		return cmp.Or(checkNodeID(r.Name), absent)
	})
	refuse(f, admin.AddMemberRoute, func(r routes.Request, _ none) error { return checkNodeID(r.Name) })
	refuse(f, admin.RemoveMemberRoute, func(r routes.Request, _ none) error {
		if err := checkNodeID(r.Name); err != nil || f.isMember(r.Name) {
			return err
		}
		return refusal(http.StatusConflict, wire.ErrInvalidState, "node %s is not a member of the control plane", r.Name)
	})
	refuse(f, admin.CreateTableRoute, f.checkCreate)
	refuse(f, admin.PartitionsView, f.checkSelected)
	refuse(f, admin.RecoveriesRoute, f.checkSelected)
	refuse(f, admin.PutStreamRoute, func(r routes.Request, _ admin.LinkStream) error {
		_, err := f.table(r.Name)
		return err
	})
	refuse(f, admin.ChangePolicyRoute, func(_ routes.Request, c access.Change) error {
		if _, err := f.Access.Apply(c); err != nil {
			return invalid("%v", err)
		}
		return nil
	})
}

func checkNodeID(text string) error {
	if id, err := strconv.ParseUint(text, 10, 32); err != nil || id == 0 {
		return invalid("node id %q: want a positive whole number", text)
	}
	return nil
}

func (f *Fake) checkCreate(_ routes.Request, spec admin.Create) error {
	switch t, absent := f.table(spec.Name); {
	case !isPowerOfTwo(spec.Partitions):
		return invalid("partition count %d: want a power of two", spec.Partitions)
	case absent != nil:
		return nil
	case !spec.IfNotExists:
		return refusal(http.StatusConflict, wire.ErrAppExist, "table %q exists", spec.Name)
	case t.Partitions != spec.Partitions || t.Replicas != replicasOf(spec) || !maps.Equal(t.Envs, spec.Envs):
		return invalid("table %q exists, with other options", spec.Name)
	}
	return nil
}

// checkSelected refuses a request whose query names an unknown table.
func (f *Fake) checkSelected(r routes.Request, _ none) (err error) {
	if name := r.Query["table"]; name != "" {
		_, err = f.table(name)
	}
	return err
}

// table finds a table that is not dropped.
func (f *Fake) table(name string) (admin.Table, error) {
	for _, t := range f.TableList {
		if t.Name == name && t.Status != "dropped" {
			return t, nil
		}
	}
	return admin.Table{}, refusal(http.StatusNotFound, wire.ErrAppNotExist, "there is no table %q", name)
}

func (f *Fake) isMember(node string) bool {
	return slices.ContainsFunc(f.ClusterInfo.Metas, func(m admin.Meta) bool { return fmt.Sprint(m.Node) == node })
}

// isPowerOfTwo is false for 1.
func isPowerOfTwo(n int) bool { return n > 1 && n&(n-1) == 0 }

func refusal(status int, code wire.ErrorCode, format string, args ...any) error {
	return &admin.RefusedError{Status: status, Code: string(code), Message: fmt.Sprintf(format, args...)}
}

func invalid(format string, args ...any) error {
	return refusal(http.StatusBadRequest, wire.ErrInvalidParameters, format, args...)
}

func notFound(format string, args ...any) error {
	return refusal(http.StatusNotFound, wire.ErrObjectNotFound, format, args...)
}
