package app

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/pegasuskv/pegasus/core/client"
	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/services/protection/diagnosis"
)

// TableNames lists the tables that are not dropped.
func TableNames(ctx context.Context, c Cluster) ([]string, error) {
	tables, err := c.Tables(ctx, false)
	if err != nil {
		return nil, err
	}
	names := make([]string, len(tables))
	for i, t := range tables {
		names[i] = t.Name
	}
	return names, nil
}

// CheckCreate finds what any cluster would refuse.
func CheckCreate(spec admin.Create) error {
	if n := spec.Partitions; n < 2 || n > admin.MaxPartitions || n&(n-1) != 0 {
		return Usagef("--partitions %d is not a power of two from 2 to %d", n, admin.MaxPartitions)
	}
	return CheckReplicas(spec.Replicas)
}

// CheckReplicas validates --replicas.
func CheckReplicas(n int) error {
	if n < 0 || n > 5 {
		return Usagef("--replicas %d is not between 0 and 5", n)
	}
	return nil
}

// NameIsFree says why a table cannot have a name.
func (a *App) NameIsFree(ctx context.Context, c Cluster, name string) error {
	tables, err := c.Tables(ctx, false)
	if slices.ContainsFunc(tables, func(t admin.Table) bool { return t.Name == name }) {
		return Preconditionf("table %s already exists", name)
	}
	return err
}

// FindTable returns the table of a name that is not dropped.
func FindTable(ctx context.Context, c Cluster, name string) (admin.Table, error) {
	tables, err := c.Tables(ctx, false)
	if err != nil {
		return admin.Table{}, err
	}
	for _, t := range tables {
		if t.Name == name {
			return t, nil
		}
	}
	return admin.Table{}, noTable(name)
}

func noTable(name string) error {
	return Preconditionf("table %s does not exist: see pegasus table ls", name)
}

// ExplainUnopened names the job if err is about a table that is still being restored. The client
// protocol shows such a table as partitions without leaders. If the caller may not list jobs, err stays.
func ExplainUnopened(ctx context.Context, c Cluster, err error) error {
	failed, ok := errors.AsType[*client.Error](err)
	if !ok || failed.Code != client.CodeNoLeader || failed.Unknown {
		return err
	}
	ctx, cancel := context.WithTimeout(ctx, explainWithin)
	defer cancel()
	jobs, _ := c.Jobs(ctx)
	outages, _ := diagnosis.Restoring(ctx, c, jobs)
	for _, o := range outages {
		if o.Table() == failed.Table {
			return fmt.Errorf("%s: %s; follow it with: %s", o.What, o.Why, o.Command)
		}
	}
	return err
}

// explainWithin bounds the delay of an error when the control plane is down too.
const explainWithin = 2 * time.Second
