package linkrole_test

import (
	"errors"
	"testing"
	"time"

	"github.com/pegasuskv/pegasus/internal/admin"
	"github.com/pegasuskv/pegasus/internal/rules/linkrole"
	"github.com/pegasuskv/pegasus/internal/rules/writers"
	"github.com/pegasuskv/pegasus/internal/testenv"
	"github.com/pegasuskv/pegasus/internal/testenv/linkplane"
)

// Cluster 2 is about to learn that it has no rival when cluster 3 gets a witness, and so goes first. What cluster 2
// confirms until that answer arrives is outdated, and must not give cluster 3 the right to fail over as well (R2).
func TestOutdatedConfirmationGivesNoRightToFailOver(t *testing.T) {
	now := time.Unix(1000, 0)
	clock := func() time.Time { return now }
	writer, second, third := linkplane.New(1, clock), linkplane.New(2, clock), linkplane.New(3, clock)
	link := func(name string, target *linkplane.Plane, witness *admin.LinkWitness) {
		part := admin.LinkPart{Name: name, Stream: new(admin.LinkStream), Inbound: new(admin.LinkInbound), RoleMS: lease.Milliseconds(), Witness: witness}
		part.Remote = linkplane.Name(target.ID)
		testenv.Must(t, writer.Edit(linkrole.Edit{}, nil, part))
		part.Remote, part.ReadOnly = "1", "a copy"
		testenv.Must(t, target.Edit(linkrole.Edit{}, nil, part))
	}
	talk := func(target *linkplane.Plane, seconds int) {
		for range seconds {
			now = now.Add(time.Second)
			writer.Ask(target)
			target.Ask(writer)
		}
	}
	mayFailOver := func(target *linkplane.Plane, name string) bool {
		return target.Table().Trial().Fence(name, "lost", false) == nil
	}
	link("l12", second, nil)
	link("l13", third, nil)
	writer.Ask(third)
	talk(second, 10) // cluster 2 has a rival, which has confirmed nothing yet
	talk(third, 3)
	if mayFailOver(second, "l12") || mayFailOver(third, "l13") {
		t.Fatal("a target may fail over before it has heard of the other's confirmation")
	}

	asked, delayed := now, writer.Answer("l12")
	link("l13", third, &admin.LinkWitness{ID: "w"})
	now = now.Add(time.Second)
	writer.Ask(second)
	second.Hear("l12", delayed, asked)
	talk(third, 10) // cluster 2 is cut off
	if !mayFailOver(second, "l12") || mayFailOver(third, "l13") {
		t.Errorf("cluster 2 may fail over: %t, and cluster 3: %t; want only cluster 2", mayFailOver(second, "l12"), mayFailOver(third, "l13"))
	}

	talk(second, 3)
	talk(third, 3)
	if mayFailOver(second, "l12") || !mayFailOver(third, "l13") {
		t.Errorf("cluster 2 may fail over: %t, and cluster 3: %t; want only cluster 3", mayFailOver(second, "l12"), mayFailOver(third, "l13"))
	}
}

// Cluster 2 has taken over from cluster 1, which removes their link without having heard of that.
func TestTargetTellsItsSourceOfASuccessor(t *testing.T) {
	now := time.Unix(1000, 0)
	clock := func() time.Time { return now }
	first, second, third := linkplane.New(1, clock), linkplane.New(2, clock), linkplane.New(3, clock)
	link := func(name string, source, target *linkplane.Plane) {
		part := admin.LinkPart{Name: name, Remote: linkplane.Name(target.ID), Stream: new(admin.LinkStream), Inbound: new(admin.LinkInbound)}
		testenv.Must(t, source.Edit(linkrole.Edit{}, nil, part))
		part.Remote, part.ReadOnly = linkplane.Name(source.ID), "a copy"
		testenv.Must(t, target.Edit(linkrole.Edit{}, nil, part))
	}
	talk := func(a, b *linkplane.Plane) {
		for range 10 {
			now = now.Add(time.Second)
			a.Ask(b)
			b.Ask(a)
		}
	}
	link("l12", first, second)
	link("l13", first, third)
	link("l23", second, third)
	talk(second, third)
	testenv.Must(t, second.Run(func(table *linkrole.Table) error {
		return errors.Join(table.Fence("l12", "lost", false), table.MoveToken("l12", &admin.TurnQuery{Turn: "serving", If: []admin.Turn{"", "gone"}}))
	}))
	talk(second, third)
	testenv.Must(t, first.Edit(linkrole.Edit{}, []string{"l12"}))
	talk(first, third) // cluster 2 is silent meanwhile
	if got := linkrole.LiveWriters(first.Table(), writers.Other{}, 0); got.Silent != "2" {
		t.Errorf("%+v", got)
	}
}
