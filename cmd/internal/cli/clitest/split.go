package clitest

import (
	"context"
	"fmt"
	"net/http"

	"github.com/pegasuskv/pegasus/internal/admin"
)

// PlanSplit implements admin.Splits.
func (f *Fake) PlanSplit(ctx context.Context, table string, partitions int) (admin.SplitPlan, error) {
	tables, _ := f.Tables(ctx, false) // it never fails
	for _, t := range tables {
		if times := partitions / t.Partitions; t.Name == table && times > 1 && times&(times-1) == 0 && partitions%t.Partitions == 0 {
			return admin.SplitPlan{Table: table, TableID: t.ID, From: t.Partitions, To: partitions}, nil
		}
	}
	return admin.SplitPlan{}, &admin.RefusedError{Status: http.StatusBadRequest, Message: fmt.Sprintf("table %q cannot get %d partitions", table, partitions)}
}
