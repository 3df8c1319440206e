package manifest

import (
	"fmt"
	"slices"
)

// TableList says which tables a cluster had at the consistent cuts that name it.
type TableList struct {
	Format int `json:"format"`
	// Tables are part of those cuts, sorted by id. Some may be archived only to another folder.
	Tables []ListedTable `json:"tables"`
	// Others are the names of the remaining tables.
	Others []string `json:"others,omitempty"`
}

// ListedTable has those fields of a Table that its log does not tell.
type ListedTable struct {
	ID           int32             `json:"id"`
	Name         string            `json:"name"`
	CreatedUnix  int64             `json:"created_unix,omitempty"`
	ReplicaCount int32             `json:"replica_count"`
	Envs         map[string]string `json:"envs,omitempty"`
}

// Table returns the table with an id, nil if the list has none.
func (l *TableList) Table(id int32) *ListedTable {
	if i := slices.IndexFunc(l.Tables, func(t ListedTable) bool { return t.ID == id }); i >= 0 {
		return &l.Tables[i]
	}
	return nil
}

func (l *TableList) check() error {
	names := slices.Clone(l.Others)
	for i, t := range l.Tables {
		if t.ID < 1 || t.ReplicaCount < 1 || i > 0 && l.Tables[i-1].ID >= t.ID {
			return fmt.Errorf("table %.100q has an invalid id or replica count, or is out of order", t.Name)
		}
		names = append(names, t.Name)
	}
	slices.Sort(names)
	for i, name := range names {
		if !tablePattern.MatchString(name) || i > 0 && names[i-1] == name {
			return fmt.Errorf("invalid or repeated table name %.100q", name)
		}
	}
	return nil
}
